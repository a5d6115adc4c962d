"""Seeded sequences of changes, backups and accidents, on real Ceph and restic.

After each step, every backup that is not marked as damaged restores to the bytes that it was taken
from, and no restore ever gives other bytes. `python -m tests.contract.backups.model COUNT FIRST`
runs many.
"""

import hashlib
import random
import sys
import tempfile
import time
import uuid
from collections import Counter
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from ulid import ULID

from bob.backups import restic, retention
from bob.backups.catalog import Backup
from bob.backups.processes import Runner
from bob.backups.rbd import snapshot_name
from bob.backups.restic import Damaged
from bob.backups.store import Store
from bob.backups.target import Target
from bob.errors import LockLost
from bob.state.routines import DAY
from bob.waiting import Clock
from tests.contract.backups import disks

MB, STEPS, START = 2**20, 14, 1_767_225_600
WEIGHTS = {
    "write": 5, "discard": 2, "grow": 1, "clone": 1, "snapshot": 1, "roll_back": 2, "back_up": 7,
    "expire": 2, "prune": 1, "kill_leader": 3, "damage": 1, "repair": 1,
}  # fmt: skip


class Sequence:
    """`truth` has the digest of each backup's disk, and `marked` what verification has marked."""

    def __init__(self, seed, rbd, repository):
        self.chance, self.rbd, self.repository = random.Random(seed), rbd, repository
        self.home, self.now, self.told = Path(repository.target.url), START, []
        self.truth, self.marked, self.snapshots = {}, set(), []
        self.removable, self.listed, self.checked = set(), set(), None
        self.hurt, self.restores = False, 0
        self.sizes = {f"vms/{uuid.uuid4()}": 6 * MB}
        self.lead()

    def lead(self):
        """A new leader knows only what is on the target."""
        self.store = Store("nas", self.repository, self.rbd, damaged=self.marked)

    def run(self):
        self.rbd.do("create", "--size=6M", "--object-size=1M", self.disk())
        try:
            later = self.chance.choices(list(WEIGHTS), list(WEIGHTS.values()), k=STEPS)
            for step in ("write", "back_up", *later):
                self.told.append(step)
                getattr(self, step)()
                self.check()
        finally:
            for image in reversed(self.sizes):
                self.rbd.remove(image)

    def disk(self):
        return self.chance.choice(list(self.sizes))

    def extent(self, image):
        unit = self.chance.choice((512, 4096, MB))
        start = self.chance.randrange(0, self.sizes[image], unit)
        return start, min(unit * self.chance.randint(1, 3), self.sizes[image] - start)

    def write(self):
        start, size = self.extent(image := self.disk())
        record = disks.written(start, size)[:-size] + self.chance.randbytes(size)
        disks.change(self.rbd, image, record)

    def discard(self):
        disks.change(self.rbd, image := self.disk(), disks.trimmed(*self.extent(image)))

    def grow(self):
        self.sizes[image := self.disk()] += MB
        self.rbd.do("resize", "--no-progress", f"--size={self.sizes[image]}B", image)

    def snapshot(self):
        name = f"{(image := self.disk())}@own{len(self.snapshots)}"
        self.rbd.do("snap", "create", name)
        self.snapshots.append((image, name, self.sizes[image]))

    def clone(self):
        self.snapshot()
        _, name, self.sizes[new := f"vms/{uuid.uuid4()}"] = self.snapshots[-1]
        self.rbd.do("clone", "--rbd-default-clone-format=2", name, new)

    def roll_back(self):
        if not self.snapshots:
            self.snapshot()
            return
        image, name, size = self.chance.choice(self.snapshots)
        self.rbd.do("snap", "rollback", "--no-progress", name)
        self.sizes[image] = size

    def back_up(self):
        self.now += self.chance.choice((0.3, 1, 1, 9)) * DAY
        ident, image = str(ULID.from_timestamp(float(self.now))), self.disk()
        self.rbd.do("snap", "create", name := f"{image}@{snapshot_name('nas', ident)}")
        self.truth[ident] = disks.digest(self.rbd, name)
        scheduled = self.chance.random() < 0.8
        backup = Backup(id=ident, kind="vm", subject=image[4:], name="vm", scheduled=scheduled)
        self.unless_hurt(lambda: self.store.save(backup, [image], {}))

    def expire(self):
        self.remove(retention.expired(self.store.catalog, {"d": 2}, self.marked), checked=True)

    def prune(self):
        known = self.store.catalog.backups
        self.remove(self.chance.sample(known, min(len(known), 1)), checked=False)

    def remove(self, backups, *, checked):
        self.removable |= {each.id for each in backups}
        self.unless_hurt(lambda: self.store.remove(backups, checked=checked))

    def unless_hurt(self, work):
        """Only a damaged target may refuse work."""
        try:
            work()
        except Damaged:
            if not self.hurt:
                raise
            self.lead()

    def kill_leader(self):
        """At one of the moments when it starts or awaits restic."""
        left, runner = self.chance.randint(1, 6), self.repository.runner

        def sleep(seconds):
            nonlocal left
            if (left := left - 1) <= 0:
                raise LockLost("another agent leads")
            time.sleep(seconds)

        self.repository.runner = replace(runner, clock=Clock(sleep=sleep))
        with suppress(LockLost):
            self.chance.choice((self.back_up, self.back_up, self.expire, self.prune))()
        self.repository.runner = runner
        self.repository.unlock()
        self.lead()

    def damage(self):
        kind = self.chance.choice(("data", "data", "data", "index", "snapshots"))
        files = [each for each in (self.home / kind).rglob("*") if each.is_file()]
        how, pick = self.chance.choice(("lost", "cut", "rotten")), self.chance.random()
        if not files:
            return
        file = sorted(files, key=lambda each: each.stat().st_mtime_ns)[int(pick * len(files))]
        self.told[-1] += f" ({kind} {how})"
        content, catalog = file.read_bytes(), self.store.catalog
        manifests = {catalog.streams[each.manifest].snapshot: each.id for each in catalog.backups}
        self.removable |= {
            ident for short, ident in manifests.items() if file.name.startswith(short)
        }
        half = len(content) // 2
        file.unlink()
        if how != "lost":
            file.write_bytes(content[:half] + (b"rot" + content[half + 3 :]) * (how == "rotten"))
        self.hurt = True
        self.lead()
        self.restore_all(may_fail=set(self.truth))
        self.verify()

    def verify(self):
        faults = self.store.verify(self.store.catalog.backups)
        self.marked.clear()
        self.marked.update(faults)

    def repair(self):
        """As the operator is told to: afterwards the target is whole again."""
        self.verify()
        for file in (self.home / "snapshots").iterdir():
            if hashlib.sha256(file.read_bytes()).hexdigest() != file.name:
                file.unlink()
        self.lead()
        lost = self.store.repair([b for b in self.store.catalog.backups if b.id in self.marked])
        self.removable |= {each.id for each in lost}
        self.marked.clear()
        self.repository.check()
        self.hurt = False

    def check(self):
        """A restore reads only the target, so it is repeated only when that has changed."""
        files = {(each, each.stat().st_size) for each in self.home.rglob("*") if each.is_file()}
        if self.checked == (state := (files, frozenset(self.marked))):
            return
        self.checked = state
        listed = self.restore_all(may_fail=self.marked)
        assert self.listed - listed <= self.removable, "a backup has vanished"
        self.listed = listed

    def restore_all(self, may_fail):
        store = replace(self.store)
        for backup in store.catalog.backups:
            image = f"vms/{uuid.uuid4()}"
            try:
                store.restore(backup.parts[0], image, f"{image}-part", int)
            except Damaged:
                self.rbd.remove(f"{image}-part")
                if backup.id not in may_fail:
                    raise
                continue
            assert disks.digest(self.rbd, image) == self.truth[backup.id], "wrong bytes"
            self.rbd.do("rm", "--no-progress", image)
            self.restores += 1
        return {each.id for each in store.catalog.backups}


def check(seed, ceph):
    """Run one sequence. A failure has its steps as a note."""
    with (
        tempfile.TemporaryDirectory() as home,
        restic.opened(Target(url=home, key="key"), Runner()) as repository,
    ):
        repository.ensure()
        disks.cheapen_key(repository)
        sequence = Sequence(seed, disks.rbd_of(ceph), repository)
        try:
            sequence.run()
        except Exception as error:
            error.add_note(f"seed {seed}: {', '.join(sequence.told)}")
            raise
        return sequence


def main(count, first=0):
    totals = Counter(sequences=0, restores=0, broken=0)
    with (
        tempfile.TemporaryDirectory() as home,
        disks.running_ceph(Path(home), "127.44.0.4") as ceph,
    ):
        for seed in range(first, first + count):
            try:
                totals["restores"] += check(seed, ceph).restores
            except Exception as error:
                totals["broken"] += 1
                print(repr(error), *getattr(error, "__notes__", ()), sep="\n  ", flush=True)
            totals["sequences"] += 1
            print(", ".join(f"{n} {what}" for what, n in totals.items()), flush=True)
    return int(bool(totals["broken"]))


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
