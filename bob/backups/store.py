"""Moves disks between Ceph and a repository."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import IO, Any

from bob import units
from bob.backups import retention
from bob.backups.catalog import BASE, Backup, Catalog, Part, Stream, stream_name
from bob.backups.diffs import Framing
from bob.backups.processes import Command, Progress, Throttle, paced
from bob.backups.rbd import LONG_SECONDS, Gone, Rbd, snapshot_name
from bob.backups.restic import Damaged, Repository, TargetFault, snapshot_of
from bob.errors import Temporary

GLANCE_POOL, GLANCE_SNAPSHOT = "images/", "snap"
EMPTY_DIFF = 32  # size in bytes of an empty diff, excluding its two snapshot names


Export = Callable[[], AbstractContextManager[tuple[Command, int]]]
"""Yields a command that prints a local disk as a full diff, and the disk's size."""


@dataclass
class Store:
    """Saves, restores and verifies backups in one repository of the target `name`.

    `rate` limits writes and verification reads, in bytes/s. Chains start on the `full_day` of each
    month. `only` restricts the catalog to files whose names contain one of its strings.
    """

    name: str
    repository: Repository
    rbd: Rbd
    say: Callable[[str], None] = lambda _: None
    rate: float = 0.0
    damaged: Collection[str] = ()
    number: int = 1
    zone: str = ""
    full_day: int = 1
    only: Collection[str] = ()
    throttles: tuple[Throttle, Throttle] = field(default_factory=lambda: (Throttle(), Throttle()))

    @cached_property
    def catalog(self) -> Catalog:
        """The repository's catalog, loaded once and then kept up to date."""
        found, only = self.repository.each_snapshot(), self.only
        return Catalog(s for s in found if not only or any(n in s["paths"][0] for n in only))

    def save(
        self,
        backup: Backup,
        images: Sequence[str],
        description: Mapping[str, Any],
        local: Mapping[str, Export] | None = None,
    ) -> Backup:
        """Store the `local` disks, and the snapshots of `images` that are named after `backup`.

        One snapshot stays on each image, as the next base.
        """
        last = self.catalog.newest(backup.subject)
        bases = {p.source: p for p in last.parts} if last and last.id not in self.damaged else {}
        saved = [self._save_local(backup, *each) for each in (local or {}).items()]
        found: list[tuple[str, str]] = []
        for image in images:
            part, read, snapshots = self._save_disk(backup, image, bases.get(image))
            saved.append((part, read))
            found += [(image, name) for name in snapshots]
        fields = {"parts": tuple(part for part, _ in saved), "read": sum(n for _, n in saved)}
        backup = self.commit(backup.model_copy(update=fields), description)
        self._remove_snapshots(found, backup.parts)
        return backup

    def _save_local(self, backup: Backup, source: str, export: Export) -> tuple[Part, int]:
        name = stream_name(source, backup.id)
        with export() as (command, size):
            read, output = self.repository.runner.pipe(
                command, self.repository.writer(name), self._progress(f"backing up {backup.name}")
            )
        self._accept(Stream(name, snapshot_of(output)), read, is_diff=True)
        return Part(source=source, version=backup.id, size=size, length=read), read

    def _save_disk(
        self, backup: Backup, image: str, base: Part | None
    ) -> tuple[Part, int, Collection[str]]:
        """Return the part, the bytes read, and the names of the image's snapshots."""
        is_glances = image.startswith(GLANCE_POOL)
        snapshot = GLANCE_SNAPSHOT if is_glances else snapshot_name(self.name, backup.id)
        sizes = self._having(image, snapshot)
        part = Part(source=image, version=backup.id, size=sizes[snapshot])
        since = snapshot_name(self.name, base.version) if base else ""
        month = backup.time, self.full_day, self.zone
        if not (base and since in sizes and retention.extends(self.catalog, base, *month)):
            base, since = None, ""
        start = [f"--from-snap={since}"] if base else []
        read, output = self.repository.runner.pipe(
            self.rbd.command("export-diff", "--no-progress", *start, f"{image}@{snapshot}", "-"),
            self.repository.writer(part.stream, *([BASE + base.stream] if base else [])),
            self._progress(f"backing up {backup.name}"),
            empty=EMPTY_DIFF + len(since + snapshot) if base and base.size == part.size else 0,
        )
        # rbd silently reads zeros from a snapshot that is deleted during the export.
        self._having(image, snapshot, since or snapshot)
        if base and not read:
            return base, 0, sizes
        stream = Stream(part.stream, snapshot_of(output), base.stream if base else "")
        self._accept(stream, read, is_diff=True)
        length = base.length and base.length + read if base else read
        return part.model_copy(update={"length": length}), read, sizes

    def save_file(self, backup: Backup, name: str, file: IO[bytes]) -> Part:
        """Store a file and return its part, to be included in a `commit`."""
        part = Part(source=name, version=backup.id, size=file.seek(0, 2))
        self._accept(Stream(part.stream, self.repository.put(part.stream, file)), part.size)
        return part

    def commit(self, backup: Backup, description: Mapping[str, Any]) -> Backup:
        """Write and verify the manifest. The backup exists only from this point on."""
        catalog, backup = self.catalog, backup.model_copy(update={"repository": self.number})
        with tempfile.TemporaryFile() as file:
            size = file.write(json.dumps(description).encode())
            snapshot = self.repository.put(backup.manifest, file, backup.tag)
        try:
            self._accept(Stream(backup.manifest, snapshot), size)
        except Damaged:
            with suppress(TargetFault):  # the target may be append-only
                self.repository.forget([snapshot])
            raise
        catalog.add(backup)
        return backup

    def copy(self, source: Store, backup: Backup) -> Backup:
        """Copy a backup from another target, skipping streams that are already here."""
        good = (each for each in self.catalog.backups if each.id not in self.damaged)
        verified = {s.name for each in good for p in each.parts for s in self.catalog.present(p)}
        for stream in (each for part in backup.parts for each in source.catalog.chain(part)):
            if stream.name not in self.catalog.streams:
                self._copy(source, stream, is_diff=backup.has_disks)
            elif stream.name not in verified:  # left by an interrupted copy
                self._read_back(self.catalog.streams[stream.name], is_diff=backup.has_disks)
        return self.commit(backup, source.description(backup))

    def _copy(self, source: Store, stream: Stream, *, is_diff: bool) -> None:
        writer = self.repository.writer(stream.name, *([BASE + stream.base] if stream.base else []))
        size, output = self.repository.runner.pipe(
            source.repository.reader(stream.snapshot, stream.name),
            writer,
            self._progress(f"copying {stream.name}"),
        )
        self._accept(Stream(stream.name, snapshot_of(output), stream.base), size, is_diff=is_diff)

    def description(self, backup: Backup) -> dict[str, Any]:
        """Read the description that `commit` stored."""
        if not (stream := self.catalog.streams.get(backup.manifest)):
            raise Damaged(f"{backup.manifest} is missing on the target")
        try:
            return dict(json.loads(self.repository.get(stream.snapshot, backup.manifest)))
        except ValueError:
            raise Damaged(f"{backup.manifest} has damaged data: it is not JSON") from None

    def fetch(self, part: Part, sink: IO[bytes]) -> None:
        """Write a file stored by `save_file` to `sink`."""
        (stream,) = self.catalog.chain(part)
        self.repository.get(stream.snapshot, stream.name, sink)
        _check_length(part, sink.seek(0, 2), part.size)

    def restore(self, part: Part, image: str, scratch: str, check: Callable[[], None]) -> None:
        """Restore a disk into `scratch` and rename it to `image`, unless `image` exists.

        `check` is called every few seconds and may raise to abort.
        """
        if image in (there := self.rbd.images(image.partition("/")[0])):
            return
        self.catalog.chain(part)
        if scratch in there:
            self.rbd.remove(scratch)
        self.rbd.do("create", "--size=1M", scratch)
        command = self.rbd.command("import-diff", "--no-progress", "-", scratch)
        self.replay(part, command, check)
        if not image.startswith(GLANCE_POOL):
            self.rbd.do("snap", "purge", "--no-progress", scratch, seconds=LONG_SECONDS)
        self.rbd.do("rename", scratch, image)

    def replay(self, part: Part, command: Command, check: Callable[[], None]) -> None:
        """Pipe each diff of a disk's chain into `command`."""

        def report(total: int) -> None:
            check()
            self.say(f"restoring {part.source}: {total / units.MIB:,.0f} MiB")

        length, runner = 0, self.repository.runner
        for stream in self.catalog.chain(part):
            report(0)
            reader = self.repository.reader(stream.snapshot, stream.name)
            try:
                length += runner.pipe(reader, command, paced(runner.clock, report))[0]
            except Temporary:  # the command does not say whether it or the stream is at fault
                self._read_back(stream, is_diff=True)
                raise
        _check_length(part, length, part.length)

    def verify(self, backups: Sequence[Backup]) -> dict[str, str]:
        """Read all data of the backups; return an error for each unrestorable one, by id."""
        faults, read = {}, dict[str, int | Damaged]()

        def length(stream: Stream, *, is_diff: bool) -> int:
            if stream.name not in read:
                read[stream.name] = self._read_twice(stream, is_diff=is_diff)
            if isinstance(found := read[stream.name], Damaged):
                raise found
            return found

        for backup in backups:
            try:
                self._check_manifest(backup)
                for part in backup.parts:
                    is_diff = backup.has_disks
                    found = sum(length(each, is_diff=is_diff) for each in self.catalog.chain(part))
                    _check_length(part, found, part.length if is_diff else part.size)
            except Damaged as error:
                faults[backup.id] = str(error)
        return faults

    def remove(
        self, backups: Sequence[Backup], *, checked: bool = True, until: float = float("inf")
    ) -> None:
        """Delete backups, manifests first, and leftovers of interrupted ones up to `until`.

        With `checked`, nothing is deleted if the target lacks a file, since the newer backups may
        be lost.
        """
        if self.only:
            raise ValueError("a partial catalog cannot tell which streams are unused")
        backups = [each for each in backups if each.manifest in self.catalog.streams]
        unused = retention.unused(self.catalog, {each.id for each in backups})
        unused = [each for each in unused if retention.began(each) <= until]
        if not (backups or unused):
            return
        self.say(f"removing {len(backups)} backups")
        # Both checks detect an unreadable manifest, whose streams would appear unused.
        (self.repository.check if checked else self.repository.check_snapshots)()
        self._forget([self.catalog.streams[each.manifest] for each in backups])
        still = {each.name for each in retention.unused(self.catalog, ())}
        self._forget([each for each in unused if each.name in still])
        self.repository.prune()

    def repair(self, marked: Sequence[Backup]) -> list[Backup]:
        """Rebuild the index, then remove and return the `marked` backups still damaged."""
        self.say("rebuilding the index")
        self.repository.rebuild_index()
        faults = self.verify(marked)
        self.remove(lost := [each for each in marked if each.id in faults], checked=False)
        return lost

    def sweep(
        self,
        bases: Collection[Part],
        spare: Callable[[str], bool] = lambda _: False,
        pools: Iterable[str] = ("vms", "volumes"),
    ) -> None:
        """Delete this target's RBD snapshots, except those of `bases` and of ids to `spare`."""
        for pool in pools:
            found = (e for e in self.rbd.all_snapshots(pool) if not spare(e[1].rpartition(".")[2]))
            self._remove_snapshots(found, bases)

    def _remove_snapshots(self, found: Iterable[tuple[str, str]], bases: Collection[Part]) -> None:
        kept = {(part.source, snapshot_name(self.name, part.version)) for part in bases}
        for image, name in set(found) - kept:
            if name.startswith(snapshot_name(self.name)):
                self.rbd.remove_snapshot(image, name)

    def _having(self, image: str, *snapshots: str) -> dict[str, int]:
        if not (sizes := self.rbd.snapshots(image)).keys() >= {*snapshots}:
            raise Gone(f"{image} was deleted or replaced during its backup")
        return sizes

    def _forget(self, streams: Sequence[Stream]) -> None:
        del self.catalog  # invalidate first: an interrupted call may have deleted some snapshots
        self.repository.forget([each for s in streams for each in (s.snapshot, *s.copies)])

    def _accept(self, stream: Stream, size: int, *, is_diff: bool = False) -> None:
        if self._read_back(stream, is_diff=is_diff) != size:
            raise Damaged(f"{stream.name} has the wrong size on the target")
        self.catalog.streams[stream.name] = stream

    def _check_manifest(self, backup: Backup) -> None:
        try:
            self.description(backup)
        except Damaged:
            self.description(backup)

    def _read_twice(self, stream: Stream, *, is_diff: bool) -> int | Damaged:
        """Return a stream's size or error, retrying once: a broken transfer looks like damage."""
        with suppress(Damaged):
            return self._read_back(stream, is_diff=is_diff)
        try:
            return self._read_back(stream, is_diff=is_diff)
        except Damaged as error:
            return error

    def _read_back(self, stream: Stream, *, is_diff: bool) -> int:
        progress, framing = self._progress(f"verifying {stream.name}", reading=True), Framing()
        size = self.repository.verify(stream.snapshot, stream.name, progress, framing.feed)
        if is_diff and not framing.is_whole:
            raise Damaged(f"{stream.name} has damaged data: pieces of it are missing")
        return size

    def _progress(self, doing: str, *, reading: bool = False) -> Progress:
        def report(total: int) -> None:
            self.say(f"{doing}: {total / units.MIB:,.0f} MiB")

        return paced(self.repository.runner.clock, report, self.rate, self.throttles[reading])


def _check_length(part: Part, found: int, wanted: int) -> None:
    if wanted and found != wanted:
        raise Damaged(f"{part.stream} has damaged data: {found} of {wanted} bytes are left")
