"""Backups of random data from a Ceph in memory to a directory. Arguments: disk, vms, history."""

from __future__ import annotations

import hashlib
import json
import multiprocessing
import os
import random
import re
import resource
import struct
import subprocess
import sys
import time
import uuid
import zlib
from base64 import b64decode
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from pydantic import TypeAdapter
from ulid import ULID

from bob.backups import pool, removal, restic
from bob.backups.catalog import Backup, Part
from bob.backups.index import Index, InMemory
from bob.backups.processes import Runner
from bob.backups.rbd import Rbd, snapshot_name
from bob.backups.records import Status
from bob.backups.repositories import Repositories
from bob.backups.retention import Rules
from bob.backups.store import Store
from bob.backups.target import Target
from bob.operations.record import new_id
from healthcheck.node import host
from tests.contract.backups.disks import master_key, rbd_of, running_ceph, sealed

IMAGE, BLOCK = "vms/disk", 64 * 1024
OVERHEAD = 2  # the OSDs took 16 GB for a disk of 10
HISTORY = TypeAdapter(list[Backup])
LAYOUTS = {
    "empty": [], "3,000 snapshots": [20], "30,000 snapshots": [25] * 8,
    "30,000 in one repository, from an older Bob": [200],
}  # fmt: skip


def write(rbd, offsets, size, image=IMAGE):
    argv = "rbd", "import-diff", "--no-progress", "-", image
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


def plainly(rbd, images):
    """Seconds for `rbd export` into restic, one image after another."""
    with new_target() as target:
        login = {"RESTIC_REPOSITORY": target.url, "RESTIC_PASSWORD": target.key}
        began = time.monotonic()
        for image in images:
            plain = f"rbd export --no-progress {image} - | restic -q --no-cache backup --stdin"
            subprocess.run(["sh", "-c", plain], env=rbd.environment | login, check=True)
        return time.monotonic() - began


def require_memory(gigabytes):
    """Exit unless that much data fits into Ceph's memory: it would starve a running cloud."""
    if host.memory().available / 2**30 < (needed := OVERHEAD * gigabytes):
        sys.exit(f"{gigabytes} GB of data need {needed} GB of free memory. Stop all sandboxes.")


def one_disk(rbd, gigabytes):
    require_memory(gigabytes)
    size = gigabytes * 2**30
    rbd.do("create", f"--size={gigabytes}G", IMAGE)
    write(rbd, range(0, size, 2**22), 2**22)
    reference = plainly(rbd, [IMAGE])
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


@contextmanager
def whole(rbd, target, index):
    """As the robot opens a target, with a cache that outlasts it."""
    with restic.opened(target, Runner(), Path(target.url, "cache")) as repository:
        yield Repositories(Store("bench", repository, rbd), index)


def save(target, image):
    backup = Backup(id=new_id(), kind="vm", subject=image.partition("/")[2], name="bench")
    with target.writing(backup, 0, (backup.subject,)) as store:
        store.rbd.do("snap", "create", f"{image}@{snapshot_name('bench', backup.id)}")
        target.add(store.save(backup, [image], {}))


def four_vms(rbd, gigabytes=1):
    images = [f"vms/vm{number}" for number in range(4)]
    require_memory(len(images) * gigabytes)
    for each in images:
        rbd.do("create", f"--size={gigabytes}G", each)
        write(rbd, range(0, gigabytes * 2**30, 2**22), 2**22, each)
    reference, cpu = plainly(rbd, images), os.times()
    with new_target() as place, whole(rbd, place, InMemory()) as target:
        began = time.monotonic()
        assert pool.each(partial(save, target), images, Status().parallel) == []
        took, after = time.monotonic() - began, os.times()
    print(
        f"4 VMs of {gigabytes} GB: rbd export into restic {reference:.1f} s, Bob with read-back "
        f"{took:.1f} s, speed {reference / took:.2f} (goal 0.8); CPU seconds: Bob "
        f"{sum(after[:2]) - sum(cpu[:2]):.1f}, rbd and restic "
        f"{sum(after[2:4]) - sum(cpu[2:4]):.1f}",
        flush=True,
    )
    for each in images:
        rbd.remove(each)


class Packed(Index):
    """Compressed like the index in Consul, which also sends all of it for a listing."""

    def __init__(self):
        self.values = {}

    def history(self, subject):
        packed = self.values.get(subject)
        return HISTORY.validate_json(zlib.decompress(packed)) if packed else []

    def histories(self):
        return filter(None, map(self.history, list(self.values)))

    def put(self, subject, history):
        self.values[subject] = zlib.compress(HISTORY.dump_json(list(history)))


def fill(repository, number, vms):
    """Write the snapshots of `vms` VMs, each with 50 daily backups of two disks, without data."""
    master = json.loads(master_key(repository))
    key = b"".join(map(b64decode, (master["encrypt"], master["mac"]["k"], master["mac"]["r"])))
    for subject in (str(uuid.uuid4()) for _ in range(vms)):
        for day in range(50):
            ident = str(ULID.from_timestamp(time.time() - day * 86400.0))
            parts = [Part(source=f"vms/{subject}_{n}", version=ident, size=1) for n in range(2)]
            backup = Backup(
                id=ident, kind="vm", subject=subject, name="vm", parts=parts, repository=number
            )
            for name, tags in ((backup.manifest, [backup.tag]), *((p.stream, []) for p in parts)):
                fields = {"paths": [f"/{name}"], "tags": tags, "hostname": restic.HOST}
                snapshot = {"time": "2026-01-01T00:00:00Z", "tree": "0" * 64, **fields}
                file = sealed(key, json.dumps(snapshot).encode())
                place = Path(repository.target.url, "snapshots", hashlib.sha256(file).hexdigest())
                place.write_bytes(file)


def night(environment, place, index):
    """The best of three unchanged backups, and the peak MB of a run that also lists everything."""
    with whole(Rbd(Runner(), environment), place, index) as target:
        seconds = []
        for _ in range(3):
            began = time.monotonic()
            save(Repositories(target.first, index), IMAGE)
            seconds.append(time.monotonic() - began)
        list(removal.expired(target, Rules({"d": 7}), target.refresh()))
    status = Path("/proc/self/status").read_text()
    return min(seconds), int(re.search(r"VmHWM:\s*(\d+)", status)[1]) / 1024


def history(rbd):
    rbd.do("create", "--size=64M", IMAGE)
    write(rbd, [0], 2**22)
    found = {}
    for title, layout in LAYOUTS.items():
        index, spawn = Packed(), multiprocessing.get_context("spawn")
        with new_target() as place, whole(rbd, place, index) as target:
            save(target, IMAGE)
            for number, vms in enumerate(layout, start=1):
                target.ensure(number)
                fill(target.store(number).repository, number, vms)
            target.refresh()
            with ProcessPoolExecutor(1, spawn) as fresh:
                found[title] = fresh.submit(night, rbd.environment, place, index).result()
        seconds, memory = found[title]
        print(
            f"an unchanged VM, {title}: {seconds:.1f} s, {seconds / found['empty'][0]:.2f} of the "
            f"empty target's time (goal 2); {memory:.0f} MB of memory",
            flush=True,
        )
    rbd.remove(IMAGE)


def disk(rbd):
    for gigabytes in (1, 10):
        one_disk(rbd, gigabytes)


def main():
    known = {"disk": disk, "vms": four_vms, "history": history}
    for name in sys.argv[1:] or known:  # a Ceph each: its OSDs keep the memory of deleted data
        with TemporaryDirectory() as home, running_ceph(Path(home), "127.44.0.3") as ceph:
            known[name](rbd_of(ceph))


if __name__ == "__main__":
    main()
