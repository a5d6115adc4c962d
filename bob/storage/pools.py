"""The pools, and the CRUSH rules that spread them over the disks."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from bob.clients.ceph import Ask, CephRefused
from bob.errors import Temporary
from bob.machine.programs import run
from bob.operations.record import ROBOT
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.storage import capacity, files, placement, record
from bob.storage.monitors import zones
from bob.storage.placement import COPIES, HOST, ON_FEW_HOSTS, OSD, PARITY, POOLS, RACK
from bob.storage.record import Pool
from bob.waiting import Deadline

DATA_POOL = "rbd_default_data_pool"
LEAST_KEPT = 0.5  # share of the capacity that must remain after switching from hosts to zones
MOST_FILLED = 0.7  # maximum utilization after that switch


@dataclass(frozen=True)
class Device:
    """The properties of an OSD that affect CRUSH rules."""

    node: str
    zone: str
    size: int
    device_class: str


@dataclass(frozen=True)
class Layout:
    """A pool's placement settings. An empty `device_class` means all disks."""

    domain: str
    device_class: str
    groups: int
    copies: int = COPIES
    chunks: int = 0

    @property
    def rule(self) -> str:
        """The name of its CRUSH rule, and of any erasure code profile."""
        name = placement.rule_name(self.domain, self.device_class)
        return f"{name}-k{self.chunks}" if self.chunks else name


def hosts_by_class(devices: Iterable[Device]) -> Counter[str]:
    """Count the hosts that have each device class."""
    return Counter(kind for kind, _ in {(each.device_class, each.node) for each in devices})


def replicas(now: int, devices: Sequence[Device], stored: int) -> int:
    """Return the replica count for a Ceph that began on one host, raised if the data fits. Pure."""
    by_host = Counter[str]()
    for each in devices:
        by_host[each.node] += each.size
    if len(by_host) >= COPIES and stored <= MOST_FILLED * capacity.usable(by_host.values()):
        return COPIES
    sizes = [each.size for each in devices]
    room = min(sum(sizes) / ON_FEW_HOSTS, sum(sizes) - max(sizes, default=0))
    return max(now, ON_FEW_HOSTS) if room and stored <= MOST_FILLED * room else now


def layout(
    pool: str,
    wanted: str,
    devices: Sequence[Device],
    domain: str,
    stored: int,
    *,
    small: bool = False,
    copies: int = COPIES,
    optional: Pool | None = None,
) -> Layout:
    """Choose a pool's layout. Pure.

    `wanted` is its device class, `domain` its current failure domain ("" for a new pool), and
    `stored` the bytes in all pools. A small third zone would cap the capacity at its own size, so
    an existing pool switches to zones only when they are large enough.
    """

    def groups(disks: int, width: int = COPIES) -> int:
        if optional:
            return placement.optional_groups(disks, width, bulk=optional.bulk, small=small)
        return placement.groups(disks, small=small)[pool]

    if optional and optional.chunks:
        count = sum(wanted in ("", each.device_class) for each in devices)
        return Layout(HOST, wanted, groups(count, optional.chunks + PARITY), chunks=optional.chunks)
    if copies < COPIES:
        return Layout(OSD, "", groups(len(devices)), copies)
    device_class = wanted if hosts_by_class(devices)[wanted] >= COPIES else ""
    used = [each for each in devices if device_class in ("", each.device_class)]
    by_zone, by_host = Counter[str](), Counter[str]()
    for each in used:
        by_zone[each.zone] += each.size
        by_host[each.node] += each.size
    best, room = placement.failure_domain(by_zone), capacity.usable(by_zone.values())
    roomy = room >= LEAST_KEPT * capacity.usable(by_host.values()) and stored <= MOST_FILLED * room
    return Layout(
        HOST if domain == HOST and not roomy else best,
        device_class,
        groups(len(used)),
    )


class Pools(Step[OperationContext]):
    """Create the pools and adapt them to the cluster.

    More disks mean more placement groups, and with three zones each replica goes to a different
    one. `leaving` is a host to ignore; without it, only two zones may remain.
    """

    name = "pools"
    title = "Create the pools, spread across hosts or zones"

    def __init__(self, leaving: str = "") -> None:
        self._leaving = leaving

    def probe(self, context: OperationContext) -> Probe:
        pools = _pools(context)
        layouts, _ = self._layouts(context, pools)
        if record.read(context).zones != _zones_in_use(context, layouts):
            return needed("the zones are not recorded")
        for name, wanted in layouts.items():
            found = pools.get(name)
            if found is None or not found["application_metadata"]:
                return needed(f"there is no pool {name}")
            if found["rule"] != wanted.rule or found["pg_num_target"] < wanted.groups:
                return needed(f"{name} has an outdated CRUSH rule")
            if record.read(context).copies != wanted.copies:
                return needed(f"{name} needs {wanted.copies} replicas")
        tuned = record.ceph(context).get("config dump")
        return needed("its settings differ") if untuned(tuned) else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        there = _pools(context)
        layouts, classes = self._layouts(context, there)
        record.update(context, classes=classes, zones=_zones_in_use(context, layouts))
        known, first = record.read(context), next(iter(layouts.values()))
        asked = [Ask("config assimilate-conf", data=files.ini(files.TUNED))]
        for wanted in {each.rule: each for each in layouts.values()}.values():
            asked += _rule(wanted)
        for name, wanted in layouts.items():
            asked += _pool(name, wanted, there.get(name, {}), known.all_pools[name].application)
        if known.copies < COPIES:
            asked += _resized(there, first, layouts)
        try:
            record.ceph(context).ask(*asked)
        except CephRefused as error:
            raise Temporary(error.message) from error
        if known.copies != first.copies:
            record.update(context, copies=first.copies)

    def _layouts(
        self, context: OperationContext, pools: Mapping[str, Mapping[str, Any]]
    ) -> tuple[dict[str, Layout], dict[str, str]]:
        """Return the layout and the desired device class of each pool."""
        view = context.view()
        known, zone, ceph = record.read(context), zones(view), record.ceph(context)
        crush, df = ceph.get("osd crush dump"), ceph.get("df")
        kinds = {each["id"]: each.get("class", "") for each in crush["devices"]}
        devices = [
            Device(osd.node, zone.get(osd.node, ""), osd.size, kinds.get(osd.id, ""))
            for osd in known.osds.values()
            if osd.node != self._leaving
        ]
        spread = hosts_by_class(devices)
        unplaced = (*POOLS, *known.pools.keys() - known.classes.keys())
        new = {e: placement.default_class(e, spread) for e in unplaced if e not in pools}
        classes = {**known.classes, **new}
        stored = sum(pool["stats"]["stored"] for pool in df["pools"])
        small = view.cluster.size == "small"
        copies = replicas(known.copies, devices, stored)
        layouts = {
            name: layout(
                name,
                classes.get(name, ""),
                devices,
                _domain(pools.get(name)),
                stored,
                small=small,
                copies=copies,
                optional=known.pools.get(name),
            )
            for name in known.all_pools
        }
        return layouts, classes


class RaiseMinSize(Step[OperationContext]):
    """Raise `min_size` after growth to three hosts. Doing so during backfill would block I/O."""

    name = "min-size"
    title = "Require two replicas for I/O, once all data has them"

    def probe(self, context: OperationContext) -> Probe:
        known = record.read(context)
        if known.copies < COPIES or known.min_copies >= COPIES - 1:
            return DONE
        (answer,) = record.ceph(context).ask(Ask("pg ls", manager=True))
        acting = [len(each["acting"]) for each in json.loads(answer).get("pg_stats", ())]
        return needed("one is enough so far") if min(acting, default=0) >= COPIES - 1 else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        names = (name for name, each in record.read(context).all_pools.items() if not each.chunks)
        record.ceph(context).ask(*(_set(name, "min_size", str(COPIES - 1)) for name in names))
        record.update(context, min_copies=COPIES - 1)


class DataPools(Step[OperationContext]):
    """Make each erasure-coded pool hold the data of new images in its replicated twin."""

    name = "data-pools"
    title = "Link the erasure-coded pools, if there are any"

    def _unlinked(self, context: OperationContext) -> Iterator[tuple[str, str]]:
        for data in (name for name, each in record.read(context).pools.items() if each.chunks):
            pool = data.removesuffix(".data")
            if run("rbd", "config", "pool", "get", pool, DATA_POOL, check=False).strip() != data:
                yield pool, data

    def probe(self, context: OperationContext) -> Probe:
        if context.operation.requested_by == ROBOT:
            return DONE  # the robot's repairs must not wait for an unavailable pool
        return needed("one is not linked") if any(self._unlinked(context)) else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        for pool, data in self._unlinked(context):
            run("rbd", "config", "pool", "set", pool, DATA_POOL, data)


def _rule(wanted: Layout) -> Iterator[Ask]:
    name, only = wanted.rule, wanted.device_class
    if wanted.chunks:
        profile = [f"k={wanted.chunks}", f"m={PARITY}", f"crush-device-class={only}"]
        yield Ask("osd erasure-code-profile set", {"name": name, "profile": profile})
        yield Ask("osd crush rule create-erasure", {"name": name, "profile": name})
    else:
        rule = {"name": name, "root": "default", "type": wanted.domain}
        yield Ask("osd crush rule create-replicated", rule | ({"class": only} if only else {}))


def _pool(name: str, wanted: Layout, found: Mapping[str, Any], application: str) -> Iterator[Ask]:
    """Yield the commands that create or adapt a pool. The last one marks it as complete."""
    if not found:
        new: dict[str, Any] = {"pool": name, "pg_num": wanted.groups, "rule": wanted.rule}
        coded = {"pool_type": "erasure", "erasure_code_profile": wanted.rule}
        new |= {"yes_i_really_mean_it": True} if name.startswith(".") else {}
        yield Ask("osd pool create", new | (coded if wanted.chunks else {"size": wanted.copies}))
    else:
        if found["rule"] != wanted.rule:
            yield _set(name, "crush_rule", wanted.rule)
        if found["pg_num_target"] < wanted.groups:
            yield _set(name, "pg_num", str(wanted.groups))
    if not found.get("application_metadata"):
        yield from [_set(name, "allow_ec_overwrites", "true")] * bool(wanted.chunks)
        yield Ask("osd pool application enable", {"pool": name, "app": application})


def _resized(
    there: Mapping[str, Mapping[str, Any]], wanted: Layout, own: Mapping[str, Layout]
) -> Iterator[Ask]:
    """Yield the commands that raise the pools' replica count.

    Ceph raises `min_size` along with `size`, so it is lowered again. At full replication, Ceph's
    internal pools get the same CRUSH rule.
    """
    for name in (each for each in own if not own[each].chunks):
        if name in there and there[name]["size"] < wanted.copies:
            yield _set(name, "size", str(wanted.copies))
        yield _set(name, "min_size", "1")
    for name in there.keys() - own.keys() if wanted.copies == COPIES else ():
        yield _set(name, "crush_rule", wanted.rule)


def _zones_in_use(context: OperationContext, layouts: Mapping[str, Layout]) -> dict[str, str]:
    by_zone = any(each.domain == RACK for each in layouts.values())
    return zones(context.view()) if by_zone else {}


def _pools(context: OperationContext) -> dict[str, Mapping[str, Any]]:
    """Return Ceph's pools by name, each with the name of its CRUSH rule added as `rule`."""
    ceph = record.ceph(context)
    rules = {one["rule_id"]: one["rule_name"] for one in ceph.get("osd crush rule dump")}
    return {
        pool["pool_name"]: {**pool, "rule": rules.get(pool["crush_rule"], "")}
        for pool in ceph.get("osd dump")["pools"]
    }


def _domain(pool: Mapping[str, Any] | None) -> str:
    if pool is None:
        return ""
    return RACK if pool["rule"].startswith(placement.rule_name(RACK, "")) else HOST


def _set(pool: str, name: str, value: str) -> Ask:
    return Ask("osd pool set", {"pool": pool, "var": name, "val": value})


def untuned(
    found: Iterable[Mapping[str, str]], wanted: Mapping[str, Iterable[str]] = files.TUNED
) -> bool:
    """Return whether a wanted setting is missing. A different value is the operator's choice."""
    known = {(one["section"], one["name"]) for one in found}
    return any((who, name) not in known for who, names in wanted.items() for name in names)
