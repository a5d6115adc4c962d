"""Moves disks between Ceph and a repository."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import IO, Any

from bob.backups import retention
from bob.backups.catalog import BASE, Backup, Catalog, Part, Stream
from bob.backups.processes import Progress, paced
from bob.backups.rbd import LONG_SECONDS, Gone, Rbd, snapshot_name
from bob.backups.restic import Damaged, Repository, snapshot_of

GLANCE_POOL, GLANCE_SNAPSHOT = "images/", "snap"
EMPTY_DIFF = 32  # bytes of a diff without data, besides the names of its two snapshots


@dataclass
class Store:
    """The target `name`. `rate` limits backups and verification, in bytes a second."""

    name: str
    repository: Repository
    rbd: Rbd
    say: Callable[[str], None] = lambda _: None
    rate: float = 0.0
    damaged: Collection[str] = ()

    @cached_property
    def catalog(self) -> Catalog:
        """Read once, and kept up to date."""
        return Catalog(self.repository.snapshots())

    def save(self, backup: Backup, images: Sequence[str], description: Mapping[str, Any]) -> Backup:
        """Store the snapshots named after `backup`. One stays on each disk, as the next base."""
        last = self.catalog.newest(backup.subject)
        bases = {p.source: p for p in last.parts} if last and last.id not in self.damaged else {}
        saved = [self._save_disk(backup, image, bases.get(image)) for image in images]
        fields = {"parts": tuple(part for part, _ in saved), "read": sum(n for _, n in saved)}
        backup = self.commit(backup.model_copy(update=fields), description)
        found = [(image, name) for image in images for name in self.rbd.snapshots(image)]
        self._remove_snapshots(found, backup.parts)
        return backup

    def _save_disk(self, backup: Backup, image: str, base: Part | None) -> tuple[Part, int]:
        is_glances = image.startswith(GLANCE_POOL)
        snapshot = GLANCE_SNAPSHOT if is_glances else snapshot_name(self.name, backup.id)
        sizes = self._having(image, snapshot)
        part = Part(source=image, version=backup.id, size=sizes[snapshot])
        since = snapshot_name(self.name, base.version) if base else ""
        if not (base and since in sizes and retention.extends(self.catalog, base, backup.time)):
            base, since = None, ""
        start = [f"--from-snap={since}"] if base else []
        read, output = self.repository.runner.pipe(
            self.rbd.command("export-diff", "--no-progress", *start, f"{image}@{snapshot}", "-"),
            self.repository.writer(part.stream, *([BASE + base.stream] if base else [])),
            self._progress(f"backing up {backup.name}"),
            empty=EMPTY_DIFF + len(since + snapshot) if base and base.size == part.size else 0,
        )
        # rbd reads zeros, without an error, from a snapshot that is deleted meanwhile.
        self._having(image, snapshot, since or snapshot)
        if base and not read:
            return base, 0
        self._accept(Stream(part.stream, snapshot_of(output), base.stream if base else ""), read)
        return part, read

    def save_file(self, backup: Backup, name: str, file: IO[bytes]) -> Part:
        """A part for `commit`."""
        part = Part(source=name, version=backup.id, size=file.seek(0, 2))
        self._accept(Stream(part.stream, self.repository.put(part.stream, file)), part.size)
        return part

    def commit(self, backup: Backup, description: Mapping[str, Any]) -> Backup:
        """From here on the backup exists."""
        catalog = self.catalog
        with tempfile.TemporaryFile() as file:
            size = file.write(json.dumps(description).encode())
            snapshot = self.repository.put(backup.manifest, file, backup.tag)
        try:
            self._accept(Stream(backup.manifest, snapshot), size)
        except Damaged:
            self.repository.forget([snapshot])
            raise
        catalog.add(backup)
        return backup

    def description(self, backup: Backup) -> dict[str, Any]:
        """What `commit` was given."""
        snapshot = self.catalog.streams[backup.manifest].snapshot
        return dict(json.loads(self.repository.get(snapshot, backup.manifest)))

    def fetch(self, part: Part, sink: IO[bytes]) -> None:
        """What `save_file` was given."""
        (stream,) = self.catalog.chain(part)
        self.repository.get(stream.snapshot, stream.name, sink)

    def restore(self, part: Part, image: str, scratch: str, check: Callable[[], None]) -> None:
        """Create `image`, unless it exists. Until it is complete, its name is `scratch`.

        `check` is called every few seconds, and may raise.
        """

        def report(total: int) -> None:
            check()
            self.say(f"restoring {part.source}: {total / 1e6:,.0f} MB")

        if self.rbd.exists(image):
            return
        chain = self.catalog.chain(part)
        self.rbd.remove(scratch)
        self.rbd.do("create", "--size=1M", scratch)
        for stream in chain:
            report(0)
            self.repository.runner.pipe(
                self.repository.reader(stream.snapshot, stream.name),
                self.rbd.command("import-diff", "--no-progress", "-", scratch),
                paced(self.rbd.runner.clock, report),
            )
        if not image.startswith(GLANCE_POOL):
            self.rbd.do("snap", "purge", "--no-progress", scratch, seconds=LONG_SECONDS)
        self.rbd.do("rename", scratch, image)

    def verify(self, backups: Sequence[Backup]) -> dict[str, str]:
        """Read all that they need; the reason for each one that cannot be restored."""
        faults, good = {}, set[Stream]()
        for backup in backups:
            try:
                streams = [stream for part in backup.parts for stream in self.catalog.chain(part)]
                for stream in {self.catalog.streams[backup.manifest], *streams} - good:
                    self._read_back(stream)
                    good.add(stream)
            except Damaged as error:
                faults[backup.id] = str(error)
        return faults

    def remove(self, backups: Sequence[Backup]) -> None:
        """And what interrupted backups have left. Manifests go first."""
        unused = retention.unused(self.catalog, {each.id for each in backups})
        if not (backups or unused):
            return
        self.say(f"removing {len(backups)} backups")
        # restic leaves an unreadable manifest out of its list, so its streams would seem unused.
        self.repository.check()
        self.repository.forget([self.catalog.streams[each.manifest].snapshot for each in backups])
        del self.catalog
        still = {each.name for each in retention.unused(self.catalog, ())}
        self.repository.forget([each.snapshot for each in unused if each.name in still])
        del self.catalog
        self.repository.prune()

    def sweep(self, bases: Collection[Part]) -> None:
        """Delete this target's RBD snapshots, except those of `bases`."""
        for pool in ("vms", "volumes"):
            self._remove_snapshots(self.rbd.all_snapshots(pool), bases)

    def _remove_snapshots(self, found: Iterable[tuple[str, str]], bases: Collection[Part]) -> None:
        kept = {(part.source, snapshot_name(self.name, part.version)) for part in bases}
        for image, name in set(found) - kept:
            if name.startswith(snapshot_name(self.name)):
                self.rbd.remove_snapshot(image, name)

    def _having(self, image: str, *snapshots: str) -> dict[str, int]:
        if not (sizes := self.rbd.snapshots(image)).keys() >= {*snapshots}:
            raise Gone(f"{image} was deleted or replaced during its backup")
        return sizes

    def _accept(self, stream: Stream, size: int) -> None:
        if self._read_back(stream) != size:
            raise Damaged(f"{stream.name} has the wrong size on the target")
        self.catalog.streams[stream.name] = stream

    def _read_back(self, stream: Stream) -> int:
        progress = self._progress(f"verifying {stream.name}")
        return self.repository.verify(stream.snapshot, stream.name, progress)

    def _progress(self, doing: str) -> Progress:
        clock = self.repository.runner.clock
        return paced(clock, lambda total: self.say(f"{doing}: {total / 1e6:,.0f} MB"), self.rate)
