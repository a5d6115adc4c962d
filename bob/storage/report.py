"""How the storage is, as the leader has written it down.

bob/storage/report    what Ceph said last. `sensing` makes it, `judging` reads it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import lru_cache
from typing import Annotated

from pydantic import BaseModel, BeforeValidator, ConfigDict, Field

from bob.clients.consul import Consul
from bob.keys import STORAGE
from bob.state import packing
from bob.state.view import ClusterView
from bob.storage import capacity
from bob.storage.placement import COPIES
from bob.storage.record import Storage, of_documents

NEAR_FULL, FULL = 0.85, 0.95  # Ceph's own limits: it warns, it lets nobody write
RESERVE = 0.965  # the latter while the reserve is open; from 0.97 on a disk takes nothing at all
ROOM = 0.9  # so full the fullest disk may be for the reserve to be closed again
OK = "HEALTH_OK"


@dataclass(frozen=True)
class Trouble:
    """Something that needs attention, and what to do about it. `host`: it may be the cause.

    `code` and `members` are those of its `Finding`. `critical`: I/O is blocked or data is at risk.
    """

    what: str
    cure: str = ""
    host: str = ""
    code: str = ""
    critical: bool = False
    members: tuple[str, ...] = ()


class DiskFacts(BaseModel):
    """A disk as Ceph sees it. `taken`: it gets data."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    id: int
    node: str
    disk: str = ""
    up: bool
    taken: bool
    size: int = 0
    used: int = 0
    device_class: str = ""
    zone: str = ""
    """Only while the pools are spread over zones."""

    @property
    def domain(self) -> str:
        """What no two copies share."""
        return self.zone or self.node


def _disks(value: object) -> object:
    return _unpacked(value) if isinstance(value, str) else value


@lru_cache(maxsize=1)
def _unpacked(text: str) -> tuple[DiskFacts, ...]:
    """Unpack a large report's disks once: several duties and every page read the same report."""
    return tuple(map(DiskFacts.model_validate, packing.unpack(text)))


class Report(BaseModel):
    """What Ceph said at a time (Unix). `silent`: why it says nothing; then the rest is empty.

    `needed` are hosts without which some data could be neither read nor written. `states` counts
    the placement groups by what they do, `pools` has the bytes of data in each. `troubles` is what
    `judge` made of it, for `bob status` and `bob doctor`.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    at: float
    silent: str = ""
    health: str = ""
    checks: Mapping[str, str] = Field(default_factory=dict)
    errors: tuple[str, ...] = ()
    """The checks that Ceph rates as errors."""
    mons: tuple[str, ...] = ()
    quorum: tuple[str, ...] = ()
    managers: tuple[str, ...] = ()
    disks: Annotated[tuple[DiskFacts, ...], BeforeValidator(_disks)] = ()
    states: Mapping[str, int] = Field(default_factory=dict)
    copies: int = 0
    missing_copies: int = 0
    speed: int = 0
    size: int = 0
    used: int = 0
    free: int = 0
    pools: Mapping[str, int] = Field(default_factory=dict)
    io: Mapping[str, int] = Field(default_factory=dict)
    """Client operations and bytes per second."""
    reserve_open: bool = False
    needed: tuple[str, ...] = ()
    outdated: tuple[str, ...] = ()
    """Hosts whose Ceph is too old to run a monitor."""
    by_class: bool = False
    """Every pool is bound to one device class."""
    purgeable: bool = False
    """There are retired OSDs, and Ceph no longer needs them."""
    troubles: tuple[Trouble, ...] = ()

    def dump(self) -> str:
        """As Consul has it. In a large one, the disks are packed."""
        if len(text := self.model_dump_json(indent=2)) <= packing.LARGE:
            return text
        document = self.model_dump(mode="json")
        return packing.compact(document | {"disks": packing.pack(document["disks"])})

    @property
    def stopped(self) -> int:
        """So many groups can be neither read nor written."""
        return sum(count for state, count in self.states.items() if "active" not in state)


def of_view(view: ClusterView) -> Report:
    """The latest report; an empty one when there is none."""
    return Report.model_validate(view.storage.get("report") or {"at": 0.0})


def fill_without(report: Report, lost: Collection[int]) -> float | None:
    """See `capacity.fill_without`. Data stays within its device class."""
    fills = [
        capacity.fill_without(peers, lost)
        for peers in by_class(report, lost)
        if any(disk.id in lost for disk in peers)
    ]
    return None if None in fills else max(filter(None, fills), default=0.0)


def spare(report: Report) -> int | None:
    """Bytes of data that still fit once the largest host's replicas are restored; None if unknown.

    With as many failure domains as replicas, nothing is restored, so the loss takes no room.
    """
    sizes = Counter[str]()
    for disk in (disks := [each for each in report.disks if each.taken]):
        sizes[disk.node] += disk.size
    if not sizes:
        return None
    ((largest, _),) = sizes.most_common(1)
    room = capacity.usable(capacity.domain_sizes(each for each in disks if each.node != largest))
    left = capacity.BACKFILL_FULL * room - sum(each.used for each in disks) / COPIES
    return min(report.free, int(left)) if room else report.free


def by_class(report: Report, also: Collection[int] = ()) -> list[list[DiskFacts]]:
    """The disks that hold data, in groups that take over for each other."""
    disks = [disk for disk in report.disks if disk.taken or disk.id in also]
    if not report.by_class:
        return [disks]
    return [
        [d for d in disks if d.device_class == kind] for kind in {d.device_class for d in disks}
    ]


def latest(consul: Consul) -> tuple[Storage | None, Report | None]:
    """What the storage consists of, and what was said of it last, as far as there is either."""
    found = {entry.key.removeprefix(STORAGE): entry.json() for entry in consul.kv.list(STORAGE)}
    said = found.get("report")
    return of_documents(found), Report.model_validate(said) if said else None
