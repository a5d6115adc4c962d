"""How soon three bare hosts are a cloud, and a virtual machine answers; what a cloud needs at rest.

Then it loses a host, and the power of all. Virtual machines here have emulated processors, which
they share with the hosts. So each wait also stands as a multiple of the launch in the same run.
BOB_TESTS_CLOUD names a sandbox that has a cloud already.
"""

from __future__ import annotations

import os
import socket
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any

from bob.waiting import wait_for
from tests.bench import burst, evacuation, https, idle, logins, recovery, startup, vms, web
from tests.lab.clouds import Cloud, behind_router, given, given_or_new, new_key, said
from tests.lab.harness import power

PATIENCE = 1800.0
KIND = "deploy-cloud"
# The memory that each process has for itself. One in another PID namespace is in a container.
USED = r"""
own=$(readlink /proc/1/ns/pid)
for each in /proc/[0-9]*; do
  case $(tr '\0' ' ' <$each/cmdline) in
    *qemu-system*) continue ;;
    ceph* | */ceph*) kind=storage ;;
    *) if [ "$(readlink $each/ns/pid)" = "$own" ]; then kind=hosts; else kind=containers; fi ;;
  esac
  awk -v kind=$kind '/^Pss:/ { print kind, $2 }' $each/smaps_rollup
done 2>/dev/null | awk '{ sum[$1] += $2 } END { for (kind in sum) print kind, sum[kind] }'
"""


def main() -> None:
    """Print every figure."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as home, given_or_new("bench-cloud") as cloud:
        if not given():
            tell("three bare hosts are a cloud, and a trial answered", since(began), 480)
            phases(cloud)
        rest(cloud)
        https.measure(cloud)
        logins.measure(cloud)
        burst.measure(cloud)
        key = new_key(Path(home))
        vms.measure(cloud, key)
        evacuation.measure(cloud, key)
        recovery.measure(cloud, key)
        startup.measure(cloud)
        reroute(cloud, key)
        heal(cloud, key)
        web.measure(cloud)


def phases(cloud: Cloud) -> float:
    """Print the deployment's steps, and return its seconds. Its record ends before the test VM."""
    (record,) = (op for op in cloud.asked("op", "ls", "--all")["operations"] if op["kind"] == KIND)
    steps = [step for step in record["steps"] if step["started"]]
    first = min(datetime.fromisoformat(step["started"]) for step in steps)
    last = 0.0
    for step in steps:
        start, end = (datetime.fromisoformat(step[key]) - first for key in ("started", "finished"))
        print(f"  {start.total_seconds():4.0f} to {end.total_seconds():4.0f} s  {step['title']}")
        last = max(last, end.total_seconds())
    tell("bob deploy cloud, without the test VM", last, 360)
    return last


def rest(cloud: Cloud) -> None:
    """What all hosts use together while nobody asks for anything."""
    idle.show(idle.measure(cloud.lab.sandbox))
    memory: Counter[str] = Counter()
    for node in cloud.lab.sandbox.nodes:
        for kind, kib in map(str.split, cloud.lab.on(node.name, USED).splitlines()):
            memory[kind] += int(kib)
    parts = ", ".join(f"{kind} {kib / 2**20:.1f} GB" for kind, kib in sorted(memory.items()))
    print(f"memory at rest: {parts} (goal for containers 6 GB)", flush=True)


def heal(cloud: Cloud, key: str) -> None:
    """One virtual machine through its start, and a power cut of all hosts."""
    machine = cloud.launch(key)
    launch: float = machine["answered"]
    tell("bob launch: the virtual machine runs", machine["started"], 30)
    print(f"and it answers: {launch:.1f} s", flush=True)

    hosts = [node.name for node in cloud.lab.sandbox.nodes]
    power(cloud.lab.sandbox, hosts, "off")
    began = time.monotonic()
    power(cloud.lab.sandbox, hosts, "on")
    cut = until(began, lambda: said(machine, key, "hostname"))
    tell("all hosts off and on -> it answers", cut, 180, launch)
    cloud.bob("vm", "rm", machine["name"], "--yes")


def reroute(cloud: Cloud, key: str) -> None:
    """How long a floating address is gone when the host of its router loses its power."""
    with behind_router(cloud, key) as (machine, host):
        began = time.monotonic()
        with cloud.without(host):
            gone = until(began, lambda: listens(machine["address"]))
            print(f"a router's host lost its power -> its floating address answers: {gone:.1f} s")


def listens(address: str) -> bool:
    """Whether its SSH server takes a connection: to log in would take much longer here."""
    try:
        with socket.create_connection((address, 22), timeout=1.0):
            return True
    except OSError:
        return False


def until(began: float, condition: Callable[[], Any]) -> float:
    """Seconds since `began` at which it holds."""
    wait_for(condition, what="the virtual machine", deadline=PATIENCE, interval=0.5)
    return since(began)


def since(began: float) -> float:
    """Seconds."""
    return time.monotonic() - began


def tell(what: str, seconds: float, goal: int, launch: float = 0.0) -> None:
    """One figure; with `launch` also how often the time of the first start fits into it."""
    ratio = f", {seconds / launch:.1f} launches" if launch else ""
    told = f"goal {goal} s, load {os.getloadavg()[0]:.0f}"
    print(f"{what}: {seconds:.1f} s{ratio} ({told})", flush=True)


if __name__ == "__main__":
    main()
