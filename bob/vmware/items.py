"""The objects of a vCenter's inventory, and how users name them. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from bob.errors import UsageError

DATA_CENTER, CLUSTER, HOST, VM, TEMPLATE = "data center", "cluster", "host", "VM", "template"
DATASTORE, NETWORK = "datastore", "network"
KINDS = DATA_CENTER, CLUSTER, HOST, VM, TEMPLATE, DATASTORE, NETWORK
RUNNING, STOPPED, SUSPENDED = "running", "stopped", "suspended"


@dataclass(frozen=True)
class Item:
    """An inventory object. `id` is its managed object id, and `memory` is in MiB."""

    id: str
    kind: str
    name: str
    path: str
    state: str = ""
    host: str = ""
    cores: int | None = None
    memory: int | None = None
    address: str = ""
    system: str = ""


@dataclass(frozen=True)
class Snapshot:
    """A VM's snapshot. `created` is a Unix time."""

    id: str
    name: str
    created: float


@dataclass(frozen=True)
class Details:
    """A VM's snapshots, and the links to its console, which ask for a vCenter login."""

    snapshots: list[Snapshot]
    web_console: str
    remote_console: str


def search(items: Iterable[Item], words: str, kind: str = "") -> list[Item]:
    """Return the items that contain all the words, ignoring case. Raises `UsageError`."""
    if (kind := kind.replace("-", " ").lower()) not in ("", *map(str.lower, KINDS)):
        raise UsageError(f"there is no kind {kind!r}", cure=f"Use one of: {', '.join(KINDS)}")
    wanted = words.casefold().split()

    def matches(each: Item) -> bool:
        text = f"{each.id} {each.path} {each.state} {each.host} {each.address} {each.system}"
        return kind in ("", each.kind.lower()) and all(map(text.casefold().__contains__, wanted))

    return list(filter(matches, items))


def find(items: Iterable[Item], name: str, *kinds: str) -> Item:
    """Return the one item with this id, name or path. Raises `UsageError`."""
    found = [
        each for each in items if each.kind in kinds and name in (each.id, each.name, each.path)
    ]
    if not found:
        raise UsageError(f"the vCenter has no {kinds[0]} {name!r}", cure="See: bob vmware ls")
    if found[1:]:
        paths = ", ".join(each.path for each in found[:10])
        raise UsageError(f"{name!r} is ambiguous", cure=f"Use its path: {paths}")
    return found[0]


def select(items: Sequence[Item], patterns: Iterable[str]) -> list[Item]:
    """Return the VMs with these names, or else those of these VM folders or wildcards."""
    vms, chosen = [each for each in items if each.kind == VM], dict[str, Item]()
    for pattern in patterns:
        if any(pattern in (each.id, each.name, each.path) for each in vms):
            found = [find(vms, pattern, VM)]
        else:
            folder = pattern.rstrip("/") + "/"
            found = [e for e in vms if fnmatchcase(e.name, pattern) or e.path.startswith(folder)]
        if not found:
            raise UsageError(f"no VM matches {pattern!r}", cure="See: bob vmware ls --kind vm")
        chosen |= {each.id: each for each in found}
    return list(chosen.values())
