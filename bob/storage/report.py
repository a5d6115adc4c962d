"""How the storage is: what the leader asks Ceph, and what that means for people.

bob/storage/report    what Ceph said last. `look` makes it, `judge` reads it.
"""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel, ConfigDict, Field

from bob.clients.ceph import Ask, Ceph, Silent
from bob.clients.consul import Consul
from bob.keys import STORAGE, STORAGE_REPORT_KEY
from bob.state.view import ClusterView
from bob.storage import capacity, record
from bob.storage import osds as osd_life
from bob.storage.placement import COPIES, POOLS
from bob.storage.record import NAME, RECORD, Storage, parse

STALE_SECONDS = 150.0
NEAR_FULL, FULL = 0.85, 0.95  # Ceph's own limits: it warns, it lets nobody write
RESERVE = 0.965  # the latter while the reserve is open; from 0.97 on a disk takes nothing at all
ROOM = 0.9  # so full the fullest disk may be for the reserve to be closed again
OK = "HEALTH_OK"
# What is told in other words, or follows from what is.
TOLD = (
    "OSD_DOWN", "OSD_HOST_DOWN", "OSD_RACK_DOWN", "PG_DEGRADED", "PG_AVAILABILITY", "MON_DOWN",
    "OSD_NEARFULL", "OSD_FULL", "OSD_BACKFILLFULL", "POOL_NEARFULL", "POOL_FULL",
    "POOL_BACKFILLFULL", "OBJECT_MISPLACED", "PG_BACKFILL_FULL", "OSDMAP_FLAGS", "OSD_FLAGS",
    "TOO_FEW_OSDS",
)  # fmt: skip


@dataclass(frozen=True)
class Trouble:
    """Something that needs attention, and what to do about it. `host`: it may be the cause."""

    what: str
    cure: str = ""
    host: str = ""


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
    mons: tuple[str, ...] = ()
    quorum: tuple[str, ...] = ()
    managers: tuple[str, ...] = ()
    disks: tuple[DiskFacts, ...] = ()
    states: Mapping[str, int] = Field(default_factory=dict)
    copies: int = 0
    missing_copies: int = 0
    speed: int = 0
    size: int = 0
    used: int = 0
    free: int = 0
    pools: Mapping[str, int] = Field(default_factory=dict)
    reserve_open: bool = False
    needed: tuple[str, ...] = ()
    by_class: bool = False
    """Every pool is bound to one device class."""
    purgeable: bool = False
    """There are retired OSDs, and Ceph no longer needs them."""
    troubles: tuple[Trouble, ...] = ()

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
        for peers in _by_class(report, lost)
        if any(disk.id in lost for disk in peers)
    ]
    return None if None in fills else max(filter(None, fills), default=0.0)


def _by_class(report: Report, also: Collection[int] = ()) -> list[list[DiskFacts]]:
    """The disks that hold data, in groups that take over for each other."""
    disks = [disk for disk in report.disks if disk.taken or disk.id in also]
    if not report.by_class:
        return [disks]
    return [
        [d for d in disks if d.device_class == kind] for kind in {d.device_class for d in disks}
    ]


def latest(consul: Consul) -> tuple[Storage | None, Report | None]:
    """What the storage consists of, and what was said of it last, as far as there is either."""
    found = {entry.key: entry for entry in consul.kv.list(STORAGE)}
    known, said = found.get(RECORD), found.get(STORAGE_REPORT_KEY)
    return (
        parse(known.json()) if known else None,
        Report.model_validate(said.json()) if said else None,
    )


def look(ceph: Ceph, storage: Storage, now: float) -> Report:
    """Ask Ceph, and judge it; takes a third of a second. Never raises for what storage does."""
    seen = _look(ceph, storage, now)
    return seen.model_copy(update={"troubles": judge(seen, storage, now).troubles})


def _look(ceph: Ceph, storage: Storage, now: float) -> Report:
    hosts: dict[str, list[int]] = defaultdict(list)
    for osd in storage.osds.values():
        if osd.id is not None:
            hosts[osd.node].append(osd.id)
    asked = [Ask(prefix) for prefix in ("status", "quorum_status", "mgr dump", "osd dump", "df")]
    # A manager that has just begun refuses: then there are no sizes for a moment.
    asked.append(Ask("osd df", manager=True, may_fail=True))
    retired = [str(osd.id) for osd in storage.retired.values()]
    asked += [
        Ask("osd ok-to-stop", {"ids": [str(number) for number in ids]}, manager=True, may_fail=True)
        for ids in hosts.values()
    ]
    try:
        purgeable = bool(retired) and osd_life.agrees(ceph, osd_life.SAFE_TO_DESTROY, retired)
        status, quorum, managers, osds, df, sizes, *stops = map(_json, ceph.ask(*asked))
    except Silent as error:
        return Report(at=now, silent=error.message)
    groups = status["pgmap"]
    return Report(
        at=now,
        health=status["health"]["status"],
        checks={
            code: one["summary"]["message"] for code, one in status["health"]["checks"].items()
        },
        mons=tuple(mon["name"] for mon in quorum["monmap"]["mons"]),
        quorum=tuple(quorum["quorum_names"]),
        managers=tuple(
            name
            for name in (managers["active_name"], *(m["name"] for m in managers["standbys"]))
            if name
        ),
        disks=tuple(_disks(storage, osds, sizes)),
        states={each["state_name"]: each["count"] for each in groups["pgs_by_state"]},
        copies=groups.get("degraded_total", 0),
        missing_copies=groups.get("degraded_objects", 0),
        speed=groups.get("recovering_bytes_per_sec", 0),
        size=df["stats"]["total_bytes"],
        used=df["stats"]["total_used_raw_bytes"],
        free=min((pool["stats"]["max_avail"] for pool in df["pools"]), default=0),
        pools={pool["name"]: pool["stats"]["stored"] for pool in df["pools"]},
        by_class=all(storage.classes.get(pool) for pool in POOLS),
        purgeable=purgeable,
        reserve_open=is_reserve_open(osds),
        needed=tuple(sorted(_needed(quorum, dict(zip(hosts, stops, strict=True))))),
    )


def is_reserve_open(osds: Mapping[str, Any]) -> bool:
    """Whether disks may be fuller than ever, by what `osd dump` says."""
    return bool(osds.get("full_ratio", FULL) > FULL + 0.001)  # Ceph writes 0.94999998


def _needed(quorum: Mapping[str, Any], stops: Mapping[str, Mapping[str, Any]]) -> set[str]:
    """Hosts whose disks, or whose monitor, the others could not do without."""
    needed = {host for host, stop in stops.items() if not stop.get("ok_to_stop", True)}
    agree = quorum["quorum_names"]
    spare = len(agree) - 1 > len(quorum["monmap"]["mons"]) // 2
    return needed if spare else needed.union(agree)


def _json(text: str) -> Any:
    return json.loads(text) if text.strip() else {}


def _disks(
    storage: Storage, osds: Mapping[str, Any], sizes: Mapping[str, Any]
) -> Iterator[DiskFacts]:
    kilobytes = {each["id"]: each for each in sizes.get("nodes", ())}
    for each in osds["osds"]:
        if each["uuid"] in storage.retired:
            continue
        known = storage.osds.get(each["uuid"])
        found = kilobytes.get(each["osd"], {})
        yield DiskFacts(
            id=each["osd"],
            node=known.node if known else "",
            disk=known.disk if known else "",
            up=bool(each["up"]),
            taken=bool(each["in"]),
            size=found.get("kb", 0) * 1024,
            used=found.get("kb_used", 0) * 1024,
            zone=storage.zones.get(known.node, "") if known else "",
            device_class=found.get("device_class", ""),
        )


@dataclass(frozen=True)
class Judged:
    """The storage in words. `fails`: what may fail now. `repairs`: what is being mended."""

    troubles: tuple[Trouble, ...]
    fails: str
    repairs: str

    @property
    def healthy(self) -> bool:
        """Nothing needs attention."""
        return not self.troubles


def judge(report: Report, storage: Storage, now: float) -> Judged:
    """What all of it means. HEALTH_OK alone is not believed."""
    if report.silent:
        up = "its monitors have no majority: nothing can be written"
        cure = (
            f"Bring back the hosts with monitors: {', '.join(storage.mons)}. If all of them were "
            "reinstalled: bob storage recover"
        )
        return Judged((Trouble(f"{up} ({report.silent})", cure),), "nothing more may fail", "")
    troubles = (*_troubles(report, now), *_unused(report, storage))
    return Judged(troubles, _may_fail(report), _repairs(report))


def _troubles(report: Report, now: float) -> Iterator[Trouble]:
    if (age := now - report.at) > STALE_SECONDS:
        yield Trouble(
            f"nobody has looked for {age:.0f} s", "See whether the robot works: bob status"
        )
    if report.stopped:
        part = f"{report.stopped} of {sum(report.states.values())} parts of the data"
        yield Trouble(
            f"{part} can be neither read nor written now",
            "Bring back hosts that are off; one that never returns: bob remove-node.",
        )
    down = Counter(disk.node or "an unknown host" for disk in report.disks if not disk.up)
    for host, count in down.items():
        every = sum(disk.node == host for disk in report.disks)
        which = "no disk" if count == every else f"only {every - count} of {every} disks"
        yield Trouble(
            f"{host}: {which} of the storage works",
            "See whether it is on: bob status. If it is: bob disk ls",
            host,
        )
    hosts = {disk.node for disk in report.disks}
    if len(hosts) < COPIES:
        yield Trouble(
            f"only {len(hosts)} hosts have disks, and all data should have {COPIES} copies",
            "Add hosts with disks: bob add-node",
        )
    gone = hosts - {disk.node for disk in report.disks if disk.up}
    for name in report.mons:
        if name not in report.quorum and name not in gone:
            yield Trouble(f"the monitor of {name} does not take part", host=name)
    if not report.managers:
        yield Trouble("there is no manager: nobody repairs, and figures are old", "bob deploy ceph")
    yield from _fullness(report)
    for code, message in report.checks.items():
        if code not in TOLD:
            yield Trouble(f"Ceph says: {message} ({code})", "bob storage explain")


def _fullness(report: Report) -> Iterator[Trouble]:
    part = fullest(report)
    if part < NEAR_FULL:
        yield from _no_room_for_a_loss(report)
        return
    worst = max(report.disks, key=_full)
    largest = max(report.pools, key=lambda name: report.pools[name], default="")
    eats = f"most of it is in the pool {largest}" if largest else ""
    what = f"a disk of {worst.node} is {part:.0%} full"
    delete = "delete what nobody needs"
    if part >= (RESERVE if report.reserve_open else FULL):
        what += ", and nobody can write: what writes waits until there is room"
    if report.reserve_open:
        what += "; the reserve is open"
        delete = f"{delete} now"
    elif part >= FULL:
        delete = f"{delete}, which needs first: bob storage make-room"
    yield Trouble(what, f"Add disks or hosts, or {delete}; {eats}.")


def full(report: Report) -> Trouble | None:
    """Why nothing can be written for lack of room; None when something can."""
    stopped = fullest(report) >= (RESERVE if report.reserve_open else FULL)
    return next(_fullness(report)) if stopped else None


def _no_room_for_a_loss(report: Report) -> Iterator[Trouble]:
    for peers in _by_class(report):
        disk, fill = capacity.worst_loss(peers) or (None, 0.0)
        if disk and fill >= capacity.BACKFILL_FULL:
            yield Trouble(
                f"if a disk of {disk.node} failed, the others would be {fill:.0%} full",
                "Add disks or hosts, or delete data: at 95% all writes stop.",
            )


def _unused(report: Report, storage: Storage) -> Iterator[Trouble]:
    """Disks that hold nothing, though somebody has put them there."""
    for name, host in storage.hosts.items():
        for why in host.refused:
            yield Trouble(f"{name}: {why}", "See: bob disk ls; then: bob deploy ceph", name)
    kinds = Counter(kind for kind, _ in {(d.device_class, d.node) for d in report.disks if d.up})
    bound = set(storage.classes.values())
    if report.by_class and all(kinds[kind] >= COPIES for kind in bound):
        for kind in sorted(set(filter(None, kinds)) - bound):
            wanted = kind if kinds[kind] >= COPIES else "any"
            yield Trouble(f"no pool uses the {kind} disks", f"bob storage place POOL {wanted}")


def fullest(report: Report) -> float:
    """How full the fullest disk is, from 0 to 1."""
    return max(map(_full, report.disks), default=0.0)


def _full(disk: DiskFacts) -> float:
    return disk.used / disk.size if disk.size else 0.0


def _may_fail(report: Report) -> str:
    if not report.needed:
        return "any one host may fail"
    hosts = sorted({disk.node for disk in report.disks if disk.up})
    free = [host for host in hosts if host not in report.needed]
    bad = f"without {' or '.join(report.needed)} some data could be neither read nor written now"
    return f"{bad}; {', '.join(free)} may fail" if free else bad


def _repairs(report: Report) -> str:
    """What is mended, and how long that takes."""
    if not report.missing_copies:
        moving = sum(count for state, count in report.states.items() if "remapped" in state)
        return f"{moving} parts of the data move to other disks" if moving else ""
    part = report.missing_copies / max(report.copies, 1)
    what = f"{part:.1%} of all copies are missing"
    if report.speed:
        size = sum(report.pools.values()) * COPIES * part
        return f"{what}; they are made anew, for about {_duration(size / report.speed)} more"
    if any("recover" in state or "backfill" in state for state in report.states):
        return f"{what}; they are made anew"
    return f"{what}; they wait for their host, or for another one to hold them"


def row(view: ClusterView | None, *, known: bool = True) -> dict[str, Any]:
    """The storage as `bob service ls` has services: an instance is a host with disks.

    `view` is None without a cluster; `known` is False when there is one that does not answer.
    """
    storage = record.of_view(view) if view else None
    found = view.storage.get("report") if view else None
    report = Report.model_validate(found) if found else None
    hosts = sorted({osd.node for osd in storage.osds.values()}) if storage else []
    bad = {disk.node for disk in report.disks if not disk.up} if report else set(hosts)
    return {
        "name": NAME,
        "title": "storage for virtual machines that survives its hosts (bob storage status)",
        "driver": "systemd",
        "from": "bob",
        "deployed": storage is not None if known else None,
        "instances": {"wanted": len(hosts), "healthy": len(set(hosts) - bad)} if storage else None,
        "count": "every host with disks for it",
        "generation": None,
        "newest_generation": 0,
        "image": None,
        "nodes": hosts,
    }


def _duration(seconds: float) -> str:
    return f"{seconds:.0f} s" if seconds < 100 else f"{seconds / 60:.0f} min"
