"""Backups of random data from a Ceph in memory to a directory. Arguments: sizes in GB."""

from __future__ import annotations

import os
import random
import resource
import struct
import subprocess
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from bob.backups import restic
from bob.backups.catalog import Backup
from bob.backups.processes import Runner
from bob.backups.rbd import Rbd, snapshot_name
from bob.backups.store import Store
from bob.backups.target import Target
from bob.operations.record import new_id
from tests.contract.computeha.small_ceph import SmallCeph

IMAGE, BLOCK = "vms/disk", 64 * 1024


def write(rbd, offsets, size):
    argv = "rbd", "import-diff", "--no-progress", "-", IMAGE
    with subprocess.Popen(argv, stdin=subprocess.PIPE, env=rbd.environment) as process:
        process.stdin.write(b"rbd diff v1\n")
        for offset in offsets:
            process.stdin.write(struct.pack("<cQQ", b"w", offset, size) + os.urandom(size))
        process.stdin.write(b"e")
    assert process.returncode == 0


@contextmanager
def new_target():
    with TemporaryDirectory() as directory:
        with restic.opened(target := Target(url=directory, key="key"), Runner()) as repository:
            repository.ensure()
        yield target


def back_up(environment, target):
    """Seconds in all and for reading it back, bytes read, and the largest process in MB."""
    began, rbd = time.monotonic(), Rbd(Runner(), environment)
    backup = Backup(id=new_id(), kind="vm", subject="id", name="bench")
    rbd.do("snap", "create", f"{IMAGE}@{snapshot_name('bench', backup.id)}")
    with restic.opened(target, Runner()) as repository:
        verify, checks = repository.verify, []

        def timed(*words):
            start, size = time.monotonic(), verify(*words)
            checks.append(time.monotonic() - start)
            return size

        repository.verify = timed
        read = Store("bench", repository, rbd).save(backup, [IMAGE], {}).read
    peaks = (
        resource.getrusage(w).ru_maxrss for w in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)
    )
    return time.monotonic() - began, sum(checks), read, max(peaks) / 1024


def stored(target):
    return sum(each.stat().st_size for each in Path(target.url).glob("data/*/*"))


def measure(rbd, gigabytes):
    size = gigabytes * 2**30
    rbd.do("create", f"--size={gigabytes}G", IMAGE)
    write(rbd, range(0, size, 2**22), 2**22)
    with new_target() as target:
        plain = f"rbd export --no-progress {IMAGE} - | restic -q --no-cache backup --stdin"
        login = {"RESTIC_REPOSITORY": target.url, "RESTIC_PASSWORD": target.key}
        began = time.monotonic()
        subprocess.run(["sh", "-c", plain], env=rbd.environment | login, check=True)
        reference = time.monotonic() - began
    with new_target() as target, ProcessPoolExecutor(1) as fresh:
        full, check, _, memory = fresh.submit(back_up, rbd.environment, target).result()
        before = stored(target)
        write(rbd, random.Random(1).sample(range(0, size, BLOCK), size // BLOCK // 100), BLOCK)
        later, _, read, _ = back_up(rbd.environment, target)
        print(
            f"{gigabytes} GB: rbd export into restic {reference:.1f} s, Bob {full:.1f} s, speed "
            f"{reference / full:.2f} (goal 0.7), {memory:.0f} MB of memory\n"
            f"  without {check:.1f} s for reading it back: {reference / (full - check):.2f}\n"
            f"  1 % changed: {later:.1f} s, {later / full:.2f} of the full time (goal 0.1), read "
            f"{read / size:.1%}, sent {(stored(target) - before) / size:.1%}",
            flush=True,
        )
    rbd.remove(IMAGE)


def main():
    with TemporaryDirectory() as home:
        ceph = SmallCeph(Path(home), "127.44.0.3")
        try:
            ceph.start()
            for gigabytes in map(int, sys.argv[1:] or (1, 10)):
                measure(
                    Rbd(Runner(), ceph.environment | {"CEPH_CONF": str(ceph.config)}), gigabytes
                )
        finally:
            ceph.stop()


if __name__ == "__main__":
    main()
