"""From power-on until a VM answers SSH: after a power cut, and after `bob shutdown`."""

from __future__ import annotations

import time
from collections import Counter
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.bench import idle
from tests.bench.evacuation import NewProcesses
from tests.lab import day_two
from tests.lab.clouds import given_or_new, new_key, said
from tests.lab.harness import LONG, await_true, power


def start(cloud, vm, key, after):
    def runs():
        with suppress(FileNotFoundError):
            seen.update(idle.sample(cloud.lab.sandbox)[1])
        return new.has_qemu(vm["id"])

    began, seen, used, new = time.monotonic(), {}, Counter(), NewProcesses()
    power(cloud.lab.sandbox, day_two.hosts(cloud.lab), "on")
    await_true(runs, what="QEMU", deadline=3 * LONG, interval=2)
    for name, seconds in seen.values():
        used[name] += seconds
    largest = ", ".join(f"{name} {seconds:.0f}" for name, seconds in used.most_common(14))
    print(f"{used.total():.0f} CPU seconds: {largest}")
    qemu = time.monotonic() - began
    await_true(lambda: said(vm, key, "hostname"), what="SSH", deadline=3 * LONG, interval=2)
    print(f"after {after}: QEMU {qemu:.0f} s, SSH {time.monotonic() - began:.0f} s", flush=True)
    cloud.lab.sound(deadline=3 * LONG)
    day_two.await_idle(cloud.lab)


def measure(cloud):
    with TemporaryDirectory() as directory:
        vm = cloud.launch(key := new_key(Path(directory)), "restarts")
        began = time.monotonic()
        cloud.bob("shutdown", "--yes")
        day_two.await_off(cloud.lab)
        print(f"bob shutdown until all hosts are off: {time.monotonic() - began:.0f} s", flush=True)
        start(cloud, vm, key, "bob shutdown")
        power(cloud.lab.sandbox, day_two.hosts(cloud.lab), "off")
        start(cloud, vm, key, "a power cut")
        cloud.bob("vm", "rm", "restarts", "--yes")


if __name__ == "__main__":
    with given_or_new("startup") as made:
        measure(made)
