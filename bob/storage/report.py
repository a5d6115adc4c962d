"""The Ceph status report that the leader publishes.

The latest one is in `bob/storage/report`. `sensing` builds it and `judging` interprets it.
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

NEAR_FULL, FULL = 0.85, 0.95  # Ceph's default ratios for warning and for blocking writes
RESERVE = 0.965  # the full ratio after `make-room`; at 0.97 an OSD rejects all writes
ROOM = 0.9  # the full ratio is restored once the fullest OSD drops below this
OK = "HEALTH_OK"


@dataclass(frozen=True)
class Trouble:
    """A storage problem and its remedy.

    `host` is the host that may be the cause. `code` and `members` carry over to its `Finding`.
    `critical` means that I/O is blocked or data is at risk.
    """

    what: str
    cure: str = ""
    host: str = ""
    code: str = ""
    critical: bool = False
    members: tuple[str, ...] = ()


class DiskFacts(BaseModel):
    """An OSD as Ceph reports it. `taken` means that it is marked `in`."""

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
    """Set only while the pools are spread over zones."""

    @property
    def domain(self) -> str:
        """The OSD's failure domain."""
        return self.zone or self.node


def _disks(value: object) -> object:
    return _unpacked(value) if isinstance(value, str) else value


@lru_cache(maxsize=1)
def _unpacked(text: str) -> tuple[DiskFacts, ...]:
    """Unpack a large report's disks once: several duties and every page read the same report."""
    return tuple(map(DiskFacts.model_validate, packing.unpack(text)))


class Report(BaseModel):
    """Ceph's status at the Unix time `at`.

    If Ceph did not respond, `silent` gives the reason and the status fields are empty. `needed` are
    the hosts without which some data would be unavailable. `states` counts the placement groups by
    state, and `pools` holds the bytes stored in each pool. `troubles` is the result of `judge`, for
    `bob status` and `bob doctor`.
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
    room: Mapping[str, int] = Field(default_factory=dict)
    """The bytes that still fit into each pool. `free` is the least of the three standard ones."""
    paused: bool = False
    """Rebalancing is paused."""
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
        """Serialize the report for Consul, packing the disks if it is large."""
        if len(text := self.model_dump_json(indent=2)) <= packing.LARGE:
            return text
        document = self.model_dump(mode="json")
        return packing.compact(document | {"disks": packing.pack(document["disks"])})

    @property
    def stopped(self) -> int:
        """The number of inactive placement groups, which serve no I/O."""
        return sum(count for state, count in self.states.items() if "active" not in state)


def of_view(view: ClusterView) -> Report:
    """Return the view's latest report, or an empty one if there is none."""
    return Report.model_validate(view.storage.get("report") or {"at": 0.0})


def fill_without(report: Report, lost: Collection[int]) -> float | None:
    """Return the worst `capacity.fill_without` of any device class, as data stays in its class."""
    fills = [
        capacity.fill_without(peers, lost)
        for peers in by_class(report, lost)
        if any(disk.id in lost for disk in peers)
    ]
    return None if None in fills else max(filter(None, fills), default=0.0)


def spare(report: Report) -> int | None:
    """Return the bytes still free after recovering from the largest host's loss; None if unknown.

    With as many failure domains as replicas, nothing can be recovered, so the loss takes no space.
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
    """Group the OSDs that are `in` or in `also` into sets that can take over each other's data."""
    disks = [disk for disk in report.disks if disk.taken or disk.id in also]
    if not report.by_class:
        return [disks]
    return [
        [d for d in disks if d.device_class == kind] for kind in {d.device_class for d in disks}
    ]


def latest(consul: Consul) -> tuple[Storage | None, Report | None]:
    """Return the Ceph record and the latest report. Either is None if it does not exist."""
    found = {entry.key.removeprefix(STORAGE): entry.json() for entry in consul.kv.list(STORAGE)}
    said = found.get("report")
    return of_documents(found), Report.model_validate(said) if said else None
