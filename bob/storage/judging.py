"""Interpret a storage report for the operator. Pure functions."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from bob.durations import rounded
from bob.storage import capacity, db_devices
from bob.storage.placement import COPIES
from bob.storage.record import Storage
from bob.storage.report import FULL, NEAR_FULL, RESERVE, DiskFacts, Report, Trouble, by_class

STALE_SECONDS = 150.0
# Ceph health checks that Bob reports in its own words, or that follow from those.
TOLD = (
    "OSD_DOWN", "OSD_HOST_DOWN", "OSD_RACK_DOWN", "PG_DEGRADED", "PG_AVAILABILITY", "MON_DOWN",
    "OSD_NEARFULL", "OSD_FULL", "OSD_BACKFILLFULL", "POOL_NEARFULL", "POOL_FULL",
    "POOL_BACKFILLFULL", "OBJECT_MISPLACED", "PG_BACKFILL_FULL", "OSDMAP_FLAGS", "OSD_FLAGS",
    "TOO_FEW_OSDS", "POOL_NO_REDUNDANCY",
)  # fmt: skip


@dataclass(frozen=True)
class Judged:
    """A summary of Ceph's health. `fails` says what may fail now, `repairs` what is recovering."""

    troubles: tuple[Trouble, ...]
    fails: str
    repairs: str

    @property
    def healthy(self) -> bool:
        """True if nothing needs attention."""
        return not self.troubles


def judge(report: Report, storage: Storage, now: float) -> Judged:
    """Evaluate a report, without relying on HEALTH_OK alone."""
    if report.silent:
        up = "the monitors have no quorum: all I/O is blocked"
        cure = (
            f"Bring back the monitor hosts: {', '.join(storage.mons)}. If all of them were "
            "reinstalled: bob storage recover"
        )
        lost = Trouble(f"{up} ({report.silent})", cure, code="no-quorum", critical=True)
        return Judged((lost,), "nothing else may fail", "")
    troubles = (
        *_troubles(report, storage, now),
        *_replicas(report, storage),
        *_unused(report, storage),
    )
    return Judged(troubles, _may_fail(report), _repairs(report))


def _troubles(report: Report, storage: Storage, now: float) -> Iterator[Trouble]:
    if (age := now - report.at) > STALE_SECONDS:
        cure = "Check that the robot is running: bob status"
        yield Trouble(f"the report is {age:.0f} s old", cure, code="stale")
    if report.stopped:
        part = f"{report.stopped} of {sum(report.states.values())} placement groups"
        yield Trouble(
            f"{part} are inactive: their I/O is blocked",
            "Bring back the hosts that are down. For one that will never return: bob remove-node.",
            code="inactive",
            critical=True,
        )
    down = defaultdict(list)
    for disk in report.disks:
        if not disk.up:
            down[disk.node or "an unknown host"].append(f"osd.{disk.id}")
    for host, osds in down.items():
        count, every = len(osds), sum(disk.node == host for disk in report.disks)
        which = "no OSD" if count == every else f"only {every - count} of {every} OSDs"
        own = storage.disks_of(host)
        shared = "".join(
            f"; all with their DB on {ssd} are down"
            for ssd, keys in db_devices.carried(own).items()
            if all(f"osd.{own[key].id}" in osds for key in keys)
        )
        yield Trouble(
            f"{host}: {which} up{shared}",
            "Check that it is on: bob status. If it is: bob disk ls",
            host,
            code=f"osd-down-{host}",
            members=tuple(osds),
        )
    hosts = {disk.node for disk in report.disks}
    gone = hosts - {disk.node for disk in report.disks if disk.up}
    for name in report.mons:
        if name not in report.quorum and name not in gone:
            what = f"the monitor on {name} is out of quorum"
            yield Trouble(what, host=name, code=f"monitor-down-{name}")
    if not report.managers:
        what = "no manager is active: the statistics are stale"
        yield Trouble(what, "bob deploy ceph", code="no-manager")
    yield from _fullness(report)
    for code, message in report.checks.items():
        if code not in TOLD:
            what = f"Ceph reports: {message} ({code})"
            yield Trouble(what, "bob storage explain", code=code, critical=code in report.errors)


def _replicas(report: Report, storage: Storage) -> Iterator[Trouble]:
    hosts = len({disk.node for disk in report.disks})
    if hosts < storage.copies == COPIES:
        what = f"only {hosts} hosts have disks, but {COPIES} replicas are needed"
        yield Trouble(what, "Add hosts with disks: bob add-node", code="too-few-hosts")
    elif storage.copies < COPIES <= hosts:
        what = f"the data has {storage.copies} of {COPIES} replicas, which may share a host"
        cure = "They rise when they fill at most 70 %: add disks, then: bob deploy ceph"
        yield Trouble(what, cure, code="too-few-replicas")


def _fullness(report: Report) -> Iterator[Trouble]:
    part = fullest(report)
    if part < NEAR_FULL:
        yield from _no_room_for_a_loss(report)
        return
    worst = max(report.disks, key=_full)
    largest = max(report.pools, key=lambda name: report.pools[name], default="")
    eats = f"most of it is in the pool {largest}" if largest else ""
    what = f"a disk of {worst.node} is {part:.0%} full"
    delete = "delete unused data"
    blocked = part >= (RESERVE if report.reserve_open else FULL)
    if blocked:
        what += ", and writes are blocked until space is freed"
    if report.reserve_open:
        what += "; the full ratio is raised"
        delete = f"{delete} now"
    elif part >= FULL:
        delete = f"{delete}, which first needs: bob storage make-room"
    stages = {"recovery is blocked": part >= capacity.BACKFILL_FULL, "writes are blocked": blocked}
    yield Trouble(
        what,
        f"Add disks or hosts, or {delete}; {eats}.",
        code="full",
        critical=part >= FULL,
        members=tuple(stage for stage, reached in stages.items() if reached),
    )


def full(report: Report) -> Trouble | None:
    """Return the problem if writes are blocked for lack of space, otherwise None."""
    stopped = fullest(report) >= (RESERVE if report.reserve_open else FULL)
    return next(_fullness(report)) if stopped else None


def _no_room_for_a_loss(report: Report) -> Iterator[Trouble]:
    for peers in by_class(report):
        disk, fill = capacity.worst_loss(peers) or (None, 0.0)
        if disk and fill >= capacity.BACKFILL_FULL:
            yield Trouble(
                f"if a disk of {disk.node} failed, the others would be {fill:.0%} full",
                "Add disks or hosts, or delete data: at 95%, all writes stop.",
                code="no-headroom",
            )


def _unused(report: Report, storage: Storage) -> Iterator[Trouble]:
    """Report disks that were rejected as OSDs, and device classes that no pool uses."""
    for name, host in storage.hosts.items():
        for why in host.refused:
            cure = "See: bob disk ls; then: bob deploy ceph"
            yield Trouble(f"{name}: {why}", cure, name, f"unused-disk-{name}", members=(why,))
    kinds = Counter(kind for kind, _ in {(d.device_class, d.node) for d in report.disks if d.up})
    bound = set(storage.classes.values())
    if report.by_class and all(kinds[kind] >= COPIES for kind in bound):
        for kind in sorted(set(filter(None, kinds)) - bound):
            wanted = kind if kinds[kind] >= COPIES else "any"
            cure = f"bob storage place POOL {wanted}"
            yield Trouble(f"no pool uses the {kind} disks", cure, code=f"unused-class-{kind}")


def fullest(report: Report) -> float:
    """Return the utilization of the fullest OSD, from 0 to 1."""
    return max(map(_full, report.disks), default=0.0)


def _full(disk: DiskFacts) -> float:
    return disk.used / disk.size if disk.size else 0.0


def _may_fail(report: Report) -> str:
    if not report.needed:
        return "any one host may fail"
    hosts = sorted({disk.node for disk in report.disks if disk.up})
    free = [host for host in hosts if host not in report.needed]
    bad = f"without {' or '.join(report.needed)}, some data would be unavailable"
    return f"{bad}; {', '.join(free)} may fail" if free else bad


def _repairs(report: Report) -> str:
    """Describe any recovery or rebalancing in progress, with a time estimate if possible."""
    if not report.missing_copies:
        moving = sum(count for state, count in report.states.items() if "remapped" in state)
        doing = "wait for the rebalancing window" if report.paused else "are rebalancing"
        return f"{moving} placement groups {doing}" if moving else ""
    part = report.missing_copies / max(report.copies, 1)
    what = f"{part:.1%} of all replicas are missing"
    if report.speed:
        size = sum(report.pools.values()) * COPIES * part
        return f"{what}; recovering, about {rounded(size / report.speed)} left"
    if any("recover" in state or "backfill" in state for state in report.states):
        return f"{what}; recovering"
    return f"{what}; waiting for their host to return, or for another host to take them"
