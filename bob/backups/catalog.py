"""What a repository holds, read from the names and tags of its snapshots. Pure.

A stream is the output of `rbd export-diff`, or a file. An incremental one names its base in a tag.
A backup's manifest is written last, once its streams have been read back.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, Literal
from urllib.parse import quote, unquote

from pydantic import BaseModel, ConfigDict, ValidationError
from ulid import ULID

from bob.backups.restic import Damaged
from bob.errors import Permanent

VM, VOLUME, IMAGE, CLOUD = "vm", "volume", "image", "cloud"
MANIFEST, BASE = "manifest=", "base="


def time_of(ident: str) -> float:
    """When a backup began, in Unix time."""
    return ULID.from_str(ident).timestamp


def stream_name(source: str, version: str = "") -> str:
    """Name a part's file. Without a version, return how those of the source begin."""
    return f"{source.replace('/', '.')}.{version}"


class Part(BaseModel):
    """A disk (POOL/IMAGE) or a file. `version` is the id of the backup that last stored it.

    `length` is the bytes of all streams in its chain; 0 if an older Bob has written one of them.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    source: str
    version: str
    size: int
    length: int = 0

    @property
    def stored(self) -> int:
        """An upper bound of its data, in bytes."""
        return min(self.length or self.size, self.size)

    @property
    def stream(self) -> str:
        """Its file in the repository."""
        return stream_name(self.source, self.version)


class Backup(BaseModel):
    """Of one `subject`: the id of a VM, a volume, an image or the cluster. `read` is in bytes.

    `run` is when the run that took it was due; 0 for a single VM's, and from an older Bob.
    `excluded` are its volumes with backup=off. `drill` is false for a VM with drill=off.
    `repository` is the number of the one that holds it. In the cluster's own backup, `repositories`
    is how many the target had.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    format: Literal[1] = 1
    id: str
    kind: str
    subject: str
    name: str
    project: str = ""
    scheduled: bool = False
    frozen: bool = False
    read: int = 0
    parts: tuple[Part, ...] = ()
    run: float = 0.0
    excluded: tuple[Part, ...] = ()
    drill: bool = True
    repository: int = 1
    repositories: int = 0

    @property
    def stored(self) -> int:
        """An upper bound of the data in its disks, in bytes."""
        return sum(each.stored for each in self.parts)

    @property
    def names(self) -> tuple[str, ...]:
        """What the name of each of its files contains."""
        return self.subject, *(stream_name(each.source) for each in self.parts)

    @property
    def time(self) -> float:
        """When it began."""
        return time_of(self.id)

    @property
    def manifest(self) -> str:
        """The file with OpenStack's description of the subject."""
        return f"{self.kind}.{self.subject}.{self.id}.json"

    @property
    def tag(self) -> str:
        """restic splits tags at commas."""
        return MANIFEST + quote(self.model_dump_json(), safe="{}[]:/")


@dataclass(frozen=True, slots=True)
class Stream:
    """`snapshot` is restic's id. `copies` are those that `restic repair` has made of it."""

    name: str
    snapshot: str
    base: str = ""
    copies: tuple[str, ...] = ()


class Catalog:
    """`history` has the backups of each subject, oldest first."""

    def __init__(self, snapshots: Iterable[Mapping[str, Any]] = ()) -> None:
        """Raises `Permanent` for a manifest that it cannot read: its streams would seem unused."""
        self.streams: dict[str, Stream] = {}
        self.history: dict[str, list[Backup]] = defaultdict(list)
        self.rewritten = False
        """Whether `restic repair` has changed a snapshot."""
        for each in _originals_first(snapshots):
            self.rewritten |= "original" in each
            name, tags = each["paths"][0].lstrip("/"), each.get("tags") or ()
            if known := self.streams.get(name):
                self.streams[name] = replace(known, copies=(*known.copies, each["id"]))
                continue
            self.streams[name] = Stream(name, each["id"], _tagged(tags, BASE))
            if manifest := _tagged(tags, MANIFEST):
                try:
                    self.add(Backup.model_validate_json(unquote(manifest)))
                except ValidationError:
                    raise Permanent(f"a newer Bob wrote {name}", cure="Upgrade Bob.") from None

    def add(self, backup: Backup) -> None:
        """In its place by time."""
        self.history[backup.subject].append(backup)
        self.history[backup.subject].sort(key=lambda each: each.id)

    @property
    def backups(self) -> list[Backup]:
        """Of all subjects."""
        return [each for known in self.history.values() for each in known]

    def newest(self, subject: str, until: float = float("inf")) -> Backup | None:
        """Of those up to a time."""
        return next((b for b in reversed(self.history.get(subject, ())) if b.time <= until), None)

    def find(self, ident: str) -> Backup:
        """Raises `Permanent`."""
        if found := next((each for each in self.backups if each.id == ident), None):
            return found
        raise Permanent(f"the target has no backup {ident}", cure="See: bob backups verify")

    def chain(self, part: Part) -> list[Stream]:
        """The full stream, then the incremental ones. Raises `Damaged` if one is missing."""
        found = self.present(part)
        if not found or found[0].base:
            raise Damaged(f"{found[0].base if found else part.stream} is missing on the target")
        return found

    def present(self, part: Part) -> list[Stream]:
        """The end of its chain, as far back as that is there."""
        found: list[Stream] = []
        stream = self.streams.get(part.stream)
        while stream and stream not in found:
            found.insert(0, stream)
            stream = self.streams.get(stream.base)
        return found

    def is_complete(self, backup: Backup) -> bool:
        """Whether all its streams are there."""
        return all(chain and not chain[0].base for chain in map(self.present, backup.parts))


def _originals_first(snapshots: Iterable[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
    later = []
    for each in snapshots:
        if "original" in each:
            later.append(each)
        else:
            yield each
    yield from later


def _tagged(tags: Iterable[str], prefix: str) -> str:
    return next((tag.removeprefix(prefix) for tag in tags if tag.startswith(prefix)), "")
