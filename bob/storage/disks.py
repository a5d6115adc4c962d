"""The disks of the hosts, and which of them become OSDs. Pure."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from bob import units
from bob.storage.record import Osd

GB = units.GB
LEAST_BYTES = 10 * GB
EMULATED_BYTES = 10 * GB
EMULATED = f"file:{EMULATED_BYTES // GB}GB"  # what a container without drives gets
SIMILAR_SIZE = 0.9  # of the old disk: "1 TB" is 960 GB for some vendors

EMPTY, DATA, UNREADABLE, READ_ONLY = "empty", "data", "unreadable", "read-only"
REMOVABLE, SHARED = "removable", "shared"
DB, DB_PREFIX = "db", "db:"  # the state, and the inventory entry, of an SSD with DBs
BLANK = (EMPTY, REMOVABLE, SHARED)
"""The states of a disk without data. USB disks and shared LUNs are used only when named."""


@dataclass(frozen=True)
class Disk:
    """A whole disk as its host reports it.

    `alias` is its most stable name and `links` are all its names. `identity` is its WWID or serial,
    `osd` the UUID in its BlueStore label, and `fingerprint` a hash of its first sectors.
    """

    path: str
    alias: str
    size: int
    state: str
    links: tuple[str, ...] = ()
    identity: str = ""
    osd: str = ""
    fingerprint: str = ""
    rotational: bool = False

    @classmethod
    def parse(cls, found: Mapping[str, Any]) -> Disk:
        """Build a `Disk` from the result of an agent task."""
        return replace(cls(**found), links=tuple(found.get("links", ())))

    @property
    def name(self) -> str:
        """The short display name, such as `sdb`."""
        return "file" if is_file(self.path) else self.path.removeprefix("/dev/")

    @property
    def wwid(self) -> str:
        """The globally unique id, or "". Serials do not count: virtual disks can share them."""
        found = re.fullmatch(r"(?:mpath-)?(?:naa\.|eui\.)([0-9a-f]{16,})", self.identity)
        found = found or re.fullmatch(r"mpath-[23]([0-9a-f]{16,})", self.identity)
        return found[1] if found and int(found[1], 16) else ""

    def called(self, word: str) -> bool:
        """Return whether `word` is one of this disk's names."""
        return word in (self.path, self.alias, self.name, *self.links)


def is_file(name: str) -> bool:
    """Return whether an inventory entry denotes a file on the system disk."""
    return name.startswith("file:")


def stable_name(path: str, links: Iterable[str]) -> str:
    """Return a disk name that survives reboots and wiping, or else the kernel's name."""
    ranked = sorted((rank, link) for link in links if (rank := _rank(link.rpartition("/")[2])))
    return ranked[0][1] if ranked else path


def _rank(link: str) -> int:
    """Rank a device link by stability: lower is better, and 0 is unusable.

    LVM's links derive from the disk's content. An NVMe link without a namespace number is claimed
    by all namespaces of the drive.
    """
    patterns = ("dm-uuid-mpath-.*", "wwn-.*", r"nvme-(eui|uuid|nvme)\..*", r"nvme-.*_\d{1,3}", ".*")
    if link.startswith(("lvm-", "dm-name-")):
        return 0
    return next(rank for rank, each in enumerate(patterns, 1) if re.fullmatch(each, link))


def one_per_wwid(disks: Iterable[Disk]) -> tuple[Disk, ...]:
    """Merge multiple paths to the same disk into the first one, keeping all their names."""
    found: dict[str, Disk] = {}
    for disk in disks:
        first = found.setdefault(disk.wwid or disk.path, disk)
        if first is not disk:
            links = (*first.links, *disk.links, disk.path)
            state = disk.state if first.state in BLANK else first.state
            alias = stable_name(first.path, links)
            found[disk.wwid] = replace(first, links=links, alias=alias, state=state)
    return tuple(found.values())


def mark_shared(hosts: Mapping[str, Sequence[Disk]]) -> dict[str, tuple[Disk, ...]]:
    """Return the disks by host, marking empty ones that several hosts see as `SHARED`."""
    seen = Counter(disk.wwid for disks in hosts.values() for disk in disks if disk.wwid)
    return {
        host: tuple(
            replace(disk, state=SHARED) if disk.state == EMPTY and seen[disk.wwid] > 1 else disk
            for disk in disks
        )
        for host, disks in hosts.items()
    }


def locate(key: str, osd: Osd, found: Sequence[Disk]) -> Disk | None:
    """Find an OSD's disk by its label, else by its identity, else by its name."""
    unlabelled = [disk for disk in found if not disk.osd]
    candidates = (
        *(disk for disk in found if disk.osd == key),
        *(disk for disk in unlabelled if osd.identity and disk.identity == osd.identity),
        *(disk for disk in unlabelled if not osd.identity and disk.called(osd.disk)),
    )
    return candidates[0] if candidates else None


@dataclass(frozen=True)
class Choice:
    """A host's new OSD disks, each with the inventory entry that names it, and any rejections."""

    disks: Mapping[Disk, str]
    refused: tuple[str, ...] = ()


def choose(
    wanted: Sequence[str],
    found: Sequence[Disk],
    own: Mapping[str, Osd],
    wipe: Collection[str] = (),
    elsewhere: Collection[str] = (),
) -> Choice:
    """Choose the disks that become new OSDs on a host.

    `wanted` holds its inventory entries and `own` its existing OSDs. A disk with any trace of data
    is used only if `wipe` names it. `elsewhere` holds the WWIDs of disks that other hosts use.
    """
    in_use = {locate(key, osd, found) for key, osd in own.items()}
    satisfied = {name for osd in own.values() for name in (osd.disk, osd.inventory_name)}
    chosen: dict[Disk, str] = {}
    refused = []
    for word in (*(word for word in wanted if word not in satisfied), *wipe):
        if word.startswith(EMPTY):
            fitting = (disk for disk in found if _is_free(disk) and _fits(word, disk.size))
            chosen = dict.fromkeys(fitting, "") | chosen
        elif not is_file(word) and not word.startswith(DB_PREFIX):
            disk = next((disk for disk in found if disk.called(word)), None)
            if disk is None:
                refused.append(f"{word} does not exist")
            elif disk.wwid in elsewhere and disk.wwid:
                refused.append(f"{disk.name} is a shared disk that another host uses")
            elif disk in in_use or disk.state in BLANK or any(map(disk.called, wipe)):
                chosen[disk] = chosen.get(disk) or word
            else:
                refused.append(f"{disk.name} is not empty ({disk.state})")
    new = {
        disk: word
        for disk, word in chosen.items()
        if disk not in in_use and not is_db(disk, wanted)
    }
    files = dict.fromkeys(_files(wanted, satisfied), "")
    return Choice(new | files, tuple(dict.fromkeys(refused)))


def is_db(disk: Disk, wanted: Iterable[str]) -> bool:
    """Return whether a host's inventory entries reserve this disk for DBs."""
    return any(e.startswith(DB_PREFIX) and disk.called(e.removeprefix(DB_PREFIX)) for e in wanted)


def successor(old: Osd, by: str, free: Iterable[Disk], wanted: Sequence[str]) -> Disk | None:
    """Choose the replacement for `old`: the disk named `by`, else an empty one large enough.

    If the inventory selects disks by size, an automatic choice must match it.
    """
    if is_file(old.disk):
        return Disk(old.disk, old.disk, _file_size(old.disk), EMPTY)
    free = [disk for disk in free if not is_db(disk, wanted)]
    if by:
        return next((disk for disk in free if disk.state in BLANK and disk.called(by)), None)
    filters = [word for word in wanted if word.startswith(EMPTY)]
    for disk in sorted(filter(_is_free, free), key=lambda disk: disk.size):
        same = disk.identity == old.identity if old.identity else disk.called(old.disk)
        allowed = any(_fits(word, disk.size) for word in filters) or any(map(disk.called, wanted))
        if not same and disk.size >= SIMILAR_SIZE * old.size and (allowed or not filters):
            return disk
    return None


def _is_free(disk: Disk) -> bool:
    return disk.state == EMPTY and disk.size >= LEAST_BYTES


def _fits(word: str, size: int) -> bool:
    """Return whether `size` satisfies a selector such as `empty>=1TB`."""
    limit = re.fullmatch(r"empty([<>])=([0-9.]+[GT]B)", word)
    if limit is None:
        return True
    sign, edge = limit[1], units.parse(limit[2], base=1000)
    return size >= edge if sign == ">" else size <= edge


def _files(wanted: Iterable[str], taken: Collection[str]) -> Iterable[Disk]:
    """Yield the file-backed disks still to be created. A repeated entry means another file."""
    for word, count in Counter(filter(is_file, wanted)).items():
        for number in range(1, count + 1):
            name = word if number == 1 else f"{word}#{number}"
            if name not in taken:
                yield Disk(name, name, _file_size(word), EMPTY)


def _file_size(name: str) -> int:
    return int(name.removeprefix("file:").partition("GB")[0]) * GB
