"""Decides beforehand which VMs an import can take, and what they will lack. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from bob.cloud import failover
from bob.cloud.failover import Load
from bob.errors import UsageError
from bob.vms.naming import vm_name
from bob.vmware.items import STOPPED, Item

READY, BLOCKED, IMPORTED = "ready", "blocked", "imported"
ORIGIN = "bob-vmware"  # metadata of an imported VM
MOST = 500  # VMs in one import
ANY_NETWORK = "*"


@dataclass(frozen=True)
class Guest:
    """A source VM. `origin` identifies it among all vCenters, and `disks` are sizes in bytes."""

    item: Item
    origin: str
    disks: tuple[int, ...] = ()
    networks: tuple[str, ...] = ()
    macs: tuple[str, ...] = ()
    obstacles: tuple[str, ...] = ()
    left_out: tuple[str, ...] = ()


@dataclass(frozen=True)
class Choices:
    """The user's options. `networks` maps VMware's port groups to the cloud's networks."""

    networks: Mapping[str, str] = field(default_factory=dict)
    snapshot: str = ""
    new_macs: bool = False


@dataclass(frozen=True)
class Destination:
    """The cloud, as a project sees it. `imported` has the names of VMs by their origin."""

    networks: Collection[str]
    free: Mapping[str, Load]
    names: Collection[str] = ()
    macs: Collection[str] = ()
    imported: Mapping[str, str] = field(default_factory=dict)
    has_volumes: bool = True


@dataclass(frozen=True)
class Verdict:
    """The outlook for one VM. `name` and `networks` are the new ones; `size` is in bytes."""

    id: str
    path: str
    name: str
    state: str
    size: int
    networks: list[str] = field(default_factory=list)
    obstacles: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def parse_map(lines: Iterable[str]) -> dict[str, str]:
    """Parse lines like "VM Network=lan". Raises `UsageError`."""
    found: dict[str, str] = {}
    for line in filter(str.strip, lines):
        old, _, new = map(str.strip, line.rpartition("="))
        if not (old and new) or found.setdefault(old, new) != new:
            cure = "Map each port group once, like: 'VM Network=lan'"
            raise UsageError(f"{line!r} is not a valid network mapping", cure=cure)
    return found


def check_count(count: int) -> None:
    """Raise `UsageError` if one import cannot take that many VMs."""
    if count > MOST:
        raise UsageError(f"{count} VMs are selected", cure=f"Import up to {MOST} at a time.")


def judge(guests: Sequence[Guest], choices: Choices, cloud: Destination) -> Iterator[Verdict]:
    """Yield a verdict for each VM. Earlier ones take names, MAC addresses and capacity first."""
    free, names, macs = dict(cloud.free), {*cloud.names}, {*cloud.macs}
    for guest in guests:
        item, name, size = guest.item, _name(guest.item), sum(guest.disks)
        if guest.origin in cloud.imported:
            yield Verdict(item.id, item.path, cloud.imported[guest.origin], IMPORTED, size)
            continue
        mapping, load = choices.networks, Load(item.memory or 0, item.cores or 0)
        networks = [mapping.get(each, mapping.get(ANY_NETWORK, each)) for each in guest.networks]
        kept = set() if choices.new_macs else {*guest.macs} - {""}
        placed = failover.place([load], free)
        checks = {
            f"it is {item.state}: shut it down, or import a snapshot": item.state != STOPPED
            and not choices.snapshot,
            f"the name {name} is taken": name in names,
            "its MAC address is in use: import it with new ones": bool(kept & macs),
            "no host has room for it": not placed,
            "several disks need volumes": len(guest.disks) > 1 and not cloud.has_volumes,
        }
        for old, new in zip(guest.networks, networks, strict=True):
            usable = ", ".join(sorted(cloud.networks)[:10])
            checks[f"map its network {old!r} to one of: {usable}"] = new not in cloud.networks
        obstacles = [*guest.obstacles, *(text for text, holds in checks.items() if holds)]
        if placed and not obstacles:
            free[placed[0][0]] = free[placed[0][0]].minus(load)
            names.add(name)
            macs |= kept
        state, warnings = BLOCKED if obstacles else READY, list(_warnings(guest, choices))
        yield Verdict(item.id, item.path, name, state, size, networks, obstacles, warnings)


def _name(item: Item) -> str:
    with suppress(UsageError):
        return vm_name(item.name)
    return vm_name(item.id)


def _warnings(guest: Guest, choices: Choices) -> Iterator[str]:
    yield from (f"{each} is not imported" for each in guest.left_out)
    if choices.snapshot and guest.item.state != STOPPED:
        yield "changes since the snapshot are not imported"
        if guest.macs and not choices.new_macs:
            yield "the source keeps running with the same MAC address"
    if guest.macs and not guest.item.address:
        yield "vCenter does not know its IP address, so a static one is not kept"
    if guest.disks and not guest.macs:
        yield "it gets a NIC on the default network"
    if "windows" in guest.item.system.lower():
        yield "Windows boots with emulated devices, and may ask for a new activation"
