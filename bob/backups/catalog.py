"""A repository's backups, derived from the names and tags of its snapshots. No I/O.

A stream is the output of `rbd export-diff`, or a file. An incremental stream names its base in a
tag. A backup's manifest is written last, after its streams have been read back.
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

VM, VOLUME, IMAGE, CLOUD, K8S = "vm", "volume", "image", "cloud", "kubernetes"
MANIFEST, BASE = "manifest=", "base="


def time_of(ident: str) -> float:
    """Return the start time encoded in a backup id, in Unix time."""
    return ULID.from_str(ident).timestamp


def stream_name(source: str, version: str = "") -> str:
    """Return a part's file name or, without a version, the prefix of the source's files."""
    return f"{source.replace('/', '.')}.{version}"


class Part(BaseModel):
    """One disk (POOL/IMAGE) or file in a backup.

    `version` is the id of the backup that last stored it. `length` is the total size in bytes of
    the streams in its chain, or 0 if an older Bob wrote any of them.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    source: str
    version: str
    size: int
    length: int = 0

    @property
    def stored(self) -> int:
        """An upper bound on the stored data, in bytes."""
        return min(self.length or self.size, self.size)

    @property
    def stream(self) -> str:
        """The part's file name in the repository."""
        return stream_name(self.source, self.version)


class Backup(BaseModel):
    """One backup of a `subject`, which is the id of a VM, volume, image or the cluster.

    - `read` is in bytes.
    - `run` is the due time of its run; 0 for a single-VM backup or one by an older Bob.
    - `excluded` lists the volumes with backup=off.
    - `drill` is false for a VM with drill=off.
    - `repository` is the number of the repository that holds the backup.
    - `repositories`, in a cluster backup, is how many repositories the target had.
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
        """An upper bound on the data in the backup's disks, in bytes."""
        return sum(each.stored for each in self.parts)

    @property
    def has_disks(self) -> bool:
        """Whether its parts are disks, not files."""
        return self.kind not in (CLOUD, K8S)

    @property
    def names(self) -> tuple[str, ...]:
        """Substrings that select the backup's files: each file name contains one of them."""
        return self.subject, *(stream_name(each.source) for each in self.parts)

    @property
    def time(self) -> float:
        """The start time, in Unix time."""
        return time_of(self.id)

    @property
    def manifest(self) -> str:
        """The name of the file that holds OpenStack's description of the subject."""
        return f"{self.kind}.{self.subject}.{self.id}.json"

    @property
    def tag(self) -> str:
        """This record as a restic tag, URL-quoted because restic splits tags at commas."""
        return MANIFEST + quote(self.model_dump_json(), safe="{}[]:/")


@dataclass(frozen=True, slots=True)
class Stream:
    """A file in the repository.

    `snapshot` is its restic snapshot id; `copies` are the ids of copies made by `restic repair`.
    """

    name: str
    snapshot: str
    base: str = ""
    copies: tuple[str, ...] = ()


class Catalog:
    """A repository's streams and backups. `history` lists backups by subject, oldest first."""

    def __init__(self, snapshots: Iterable[Mapping[str, Any]] = ()) -> None:
        """Index restic's snapshots.

        Raises `Permanent` for an unreadable manifest, whose streams would otherwise appear unused.
        """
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
        """Insert a backup into its subject's history, in chronological order."""
        self.history[backup.subject].append(backup)
        self.history[backup.subject].sort(key=lambda each: each.id)

    @property
    def backups(self) -> list[Backup]:
        """The backups of all subjects."""
        return [each for known in self.history.values() for each in known]

    def newest(self, subject: str, until: float = float("inf")) -> Backup | None:
        """Return the subject's newest backup that started no later than `until`."""
        return next((b for b in reversed(self.history.get(subject, ())) if b.time <= until), None)

    def find(self, ident: str) -> Backup:
        """Return the backup with this id, or raise `Permanent`."""
        if found := next((each for each in self.backups if each.id == ident), None):
            return found
        raise Permanent(f"the target has no backup {ident}", cure="See: bob backups verify")

    def chain(self, part: Part) -> list[Stream]:
        """Return a part's full stream and its increments. Raises `Damaged` if any is missing."""
        found = self.present(part)
        if not found or found[0].base:
            raise Damaged(f"{found[0].base if found else part.stream} is missing on the target")
        return found

    def present(self, part: Part) -> list[Stream]:
        """Return the unbroken tail of a part's chain, oldest stream first."""
        found: list[Stream] = []
        stream = self.streams.get(part.stream)
        while stream and stream not in found:
            found.insert(0, stream)
            stream = self.streams.get(stream.base)
        return found

    def is_complete(self, backup: Backup) -> bool:
        """Return whether all of the backup's streams exist."""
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
