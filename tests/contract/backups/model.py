"""Seeded sequences of changes, backups and accidents, on real Ceph and restic.

After each step, every backup that is not marked as damaged restores to the bytes that it was taken
from, and no restore ever gives other bytes. These restores go into memory, and at the end of a
sequence into Ceph. `python -m tests.contract.backups.model COUNT FIRST` runs many.
"""

import hashlib
import os
import random
import sys
import tempfile
import time
import uuid
from collections import Counter
from concurrent.futures import ProcessPoolExecutor, as_completed
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from ulid import ULID

from bob.backups import removal, restic, verifying
from bob.backups.catalog import Backup
from bob.backups.diffs import Framing
from bob.backups.index import InMemory
from bob.backups.processes import Runner
from bob.backups.rbd import Rbd, snapshot_name
from bob.backups.repositories import Repositories
from bob.backups.restic import Damaged
from bob.backups.retention import Rules
from bob.backups.store import Store
from bob.backups.target import Target
from bob.errors import LockLost
from bob.state.routines import DAY
from bob.waiting import Clock
from tests.contract.backups import disks

MB, STEPS, START = 2**20, 12, 1_704_067_200
WEIGHTS = {
    "write": 5, "discard": 2, "grow": 1, "clone": 1, "snapshot": 1, "roll_back": 2, "back_up": 7,
    "expire": 2, "prune": 1, "kill_leader": 3, "damage": 1, "repair": 1,
}  # fmt: skip


class Memory(bytearray):
    """A disk for `Framing`."""

    def resize(self, size):
        self[:] = self[:size].ljust(size, b"\0")

    def write(self, offset, data):
        self[offset : offset + len(data)] = data

    def zero(self, offset, length):
        self.write(offset, bytes(length))


class Sequence:
    """`truth` has the digest of each backup's disk, and `marked` what verification has marked.

    A repository takes one disk, so clones get others.
    """

    def __init__(self, seed, rbd, repository):
        self.chance, self.rbd, self.repository = random.Random(seed), rbd, repository
        self.home, self.now, self.told = Path(repository.target.url), START, []
        self.truth, self.marked, self.snapshots = {}, set(), []
        self.removable, self.listed, self.checked = set(), set(), None
        self.hurt, self.restores, self.index = False, 0, InMemory()
        self.sizes = {f"vms/{uuid.uuid4()}": 3 * MB}

    def target(self):
        """As an operation opens it. The index outlasts a leader."""
        first = Store("nas", self.repository, self.rbd, damaged=self.marked)
        return Repositories(first, self.index, most=1)

    def run(self):
        self.rbd.do("create", "--size=3M", "--object-size=1M", self.disk())
        try:
            later = self.chance.choices(list(WEIGHTS), list(WEIGHTS.values()), k=STEPS)
            for step in ("write", "back_up", *later):
                self.told.append(step)
                getattr(self, step)()
                self.check()
            self.restore_all(self.marked, self.into_ceph)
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

        def save():
            with target.writing(backup, 0, (backup.subject,)) as store:
                target.add(store.save(backup, [image], {}))

        target = self.target()
        self.unless_hurt(save)

    def expire(self):
        """Only a scheduled backup that has a good successor may go."""
        for history in self.stored().values():
            good = [each.id for each in history if each.id not in self.marked]
            self.removable |= {b.id for b in history if b.scheduled and good and b.id < good[-1]}
        self.unless_hurt(lambda: removal.expire(self.target(), Rules({"d": 2})))

    def prune(self):
        known = sorted(each.id for each in self.index.backups())
        self.removable |= (ids := {*self.chance.sample(known, min(len(known), 1))})
        self.unless_hurt(lambda: removal.remove(self.target(), ids))

    def unless_hurt(self, work):
        """Only a damaged target may refuse work."""
        try:
            work()
        except Damaged:
            if not self.hurt:
                raise

    def kill_leader(self):
        """At one of the moments when it starts or awaits restic."""
        left, runner = self.chance.randint(1, 10), self.repository.runner

        def sleep(seconds):
            nonlocal left
            if (left := left - 1) <= 0:
                raise LockLost("another agent leads")
            time.sleep(seconds)

        self.repository.runner = replace(runner, clock=Clock(sleep=sleep))
        with suppress(LockLost):
            self.chance.choice((self.back_up, self.back_up, self.expire, self.prune))()
        self.repository.runner = runner
        for store in self.stores():
            store.repository.unlock()
        self.unless_hurt(self.target().refresh)

    def damage(self):
        kind = self.chance.choice(("data", "data", "data", "index", "snapshots"))
        files = [each for each in self.files() if kind in each.relative_to(self.home).parts]
        how, pick = self.chance.choice(("lost", "cut", "rotten")), self.chance.random()
        if not files:
            return
        file = sorted(files, key=lambda each: each.stat().st_mtime_ns)[int(pick * len(files))]
        self.told[-1] += f" ({kind} {how})"
        for catalog in (each.catalog for each in self.stores()):
            ids = {catalog.streams[each.manifest].snapshot: each.id for each in catalog.backups}
            self.removable |= {ids[file.name]} if file.name in ids else set()
        content = file.read_bytes()
        half = len(content) // 2
        file.unlink()
        if how != "lost":
            file.write_bytes(content[:half] + (b"rot" + content[half + 3 :]) * (how == "rotten"))
        self.hurt = True
        self.verify()

    def verify(self):
        """As the schedule does."""
        found = [verifying.verify(self.target(), each.number) for each in self.stores()]
        self.marked.clear()
        self.marked.update(*(each.faults for each in found))

    def repair(self):
        """As the operator is told to: afterwards the target is whole again."""
        self.verify()
        for file in self.files():
            is_whole = hashlib.sha256(file.read_bytes()).hexdigest() == file.name
            if file.parent.name == "snapshots" and not is_whole:
                file.unlink()
        for _ in range(len(self.stores()) + 1):  # it asks for a rerun when it has marked more
            self.removable |= self.marked
            with suppress(Damaged):
                assert (
                    removal.repair(self.target(), {*self.marked}, self.marked.update) <= self.marked
                )
                break
            self.check()
        self.marked.clear()
        for store in self.stores():
            store.repository.check()
        self.hurt = False

    def files(self):
        return [each for each in self.home.rglob("*") if each.is_file()]

    def stores(self):
        """Of the repositories on the disk, whatever the index knows."""
        count = 1 + len(list(self.home.glob("repo*/config")))
        return [self.target().store(number) for number in range(1, count + 1)]

    def stored(self):
        histories = {}
        for backup in (each for store in self.stores() for each in store.catalog.backups):
            histories.setdefault(backup.subject, []).append(backup)
        return {subject: sorted(each, key=lambda b: b.id) for subject, each in histories.items()}

    def check(self):
        """A restore reads only the target, so it is repeated only when that has changed."""
        files = {(each, each.stat().st_size) for each in self.files()}
        if self.checked == (state := (files, frozenset(self.marked))):
            return
        self.checked = state
        listed = self.restore_all(self.marked, partial(self.into_memory, {}))
        assert self.listed - listed <= self.removable, "a backup has vanished"
        assert self.hurt or listed == {each.id for each in self.index.backups()}, "a stale index"
        self.listed = listed

    def restore_all(self, may_fail, restore):
        found = [(store, each) for store in self.stores() for each in store.catalog.backups]
        for store, backup in found:
            try:
                digest = restore(store, backup.parts[0])
            except Damaged:
                if backup.id not in may_fail:
                    raise
                continue
            assert digest == self.truth[backup.id], "wrong bytes"
            self.restores += 1
        return {each.id for _, each in found}

    def into_memory(self, read, store, part):
        disk = Memory()
        for stream in store.catalog.chain(part):
            if stream not in read:
                try:
                    read[stream] = store.repository.get(stream.snapshot, stream.name)
                except Damaged as error:
                    read[stream] = error
            if isinstance(read[stream], Damaged):
                raise read[stream]
            Framing(disk).feed(read[stream])
        return hashlib.sha256(disk).hexdigest()

    def into_ceph(self, store, part):
        image = f"vms/{uuid.uuid4()}"
        try:
            store.restore(part, image, f"{image}-part", int)
        except Damaged:
            self.rbd.remove(f"{image}-part")
            raise
        digest = disks.digest(self.rbd, image)
        self.rbd.do("rm", "--no-progress", image)
        return digest


def check(seed, rbd, empty):
    """Run one sequence, from a copy of the repository `empty`. A failure's note has its steps."""
    with (
        tempfile.TemporaryDirectory() as home,
        restic.opened(Target(url=home, key="key"), Runner()) as repository,
        disks.created_from(empty),
    ):
        repository.ensure()
        sequence = Sequence(seed, rbd, repository)
        try:
            sequence.run()
        except Exception as error:
            error.add_note(f"seed {seed}: {', '.join(sequence.told)}")
            raise
        return sequence


def outcome(environment, empty, seed):
    """Its restores, and its error."""
    try:
        return check(seed, Rbd(Runner(), environment), empty).restores, ""
    except Exception as error:
        return 0, "\n  ".join((repr(error), *getattr(error, "__notes__", ())))


def main(count, first=0):
    """More processes than CPUs, because restic waits between its retries on a damaged file."""
    totals = Counter(sequences=0, restores=0, broken=0)
    with (
        tempfile.TemporaryDirectory() as home,
        disks.running_ceph(Path(home), "127.44.0.4") as ceph,
        ProcessPoolExecutor(5 * os.cpu_count()) as processes,
    ):
        empty = disks.empty_repository(Path(home, "empty"))
        run = partial(outcome, disks.rbd_of(ceph).environment, empty)
        for ended in as_completed(processes.submit(run, first + n) for n in range(count)):
            restores, error = ended.result()
            totals.update(sequences=1, restores=restores, broken=bool(error))
            print(error + "\n" * bool(error), end="")
            print(", ".join(f"{n} {what}" for what, n in totals.items()), flush=True)
    return int(bool(totals["broken"]))


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
