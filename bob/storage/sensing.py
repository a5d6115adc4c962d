"""Query Ceph's status and build a `Report`."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from bob.clients.ceph import Ask, Ceph, Silent
from bob.storage import osds as osd_life
from bob.storage.judging import judge
from bob.storage.placement import POOLS
from bob.storage.record import Storage
from bob.storage.report import FULL, DiskFacts, Report

IO = {
    "reads_per_s": "read_op_per_sec",
    "writes_per_s": "write_op_per_sec",
    "read_bytes_per_s": "read_bytes_sec",
    "write_bytes_per_s": "write_bytes_sec",
}


def look(ceph: Ceph, storage: Storage, now: float) -> Report:
    """Query Ceph and evaluate the result, in about 0.3 s. An outage is reported, never raised."""
    seen = _look(ceph, storage, now)
    return seen.model_copy(update={"troubles": judge(seen, storage, now).troubles})


def _look(ceph: Ceph, storage: Storage, now: float) -> Report:
    hosts: dict[str, list[int]] = defaultdict(list)
    for osd in storage.osds.values():
        if osd.id is not None:
            hosts[osd.node].append(osd.id)
    asked = [Ask(prefix) for prefix in ("status", "quorum_status", "mgr dump", "osd dump", "df")]
    # A manager that has just started refuses this command, so sizes may be missing briefly.
    asked.append(Ask("osd df", manager=True, may_fail=True))
    retired = [str(osd.id) for osd in storage.retired.values()]
    asked += [
        Ask("osd ok-to-stop", {"ids": [str(number) for number in ids]}, manager=True, may_fail=True)
        for ids in hosts.values()
    ]
    try:
        purgeable = bool(retired) and osd_life.agrees(ceph, osd_life.SAFE_TO_DESTROY, retired)
        status, quorum, managers, osds, df, sizes, *stops = map(_json, ceph.ask(*asked))
        upgrading = osds.get("require_osd_release") != quorum["monmap"].get("min_mon_release_name")
        daemons = ceph.get("osd metadata") if upgrading else ()
    except Silent as error:
        return Report(at=now, silent=error.message)
    groups, checks = status["pgmap"], status["health"]["checks"]
    room = {pool["name"]: pool["stats"]["max_avail"] for pool in df["pools"]}
    return Report(
        at=now,
        health=status["health"]["status"],
        checks={code: one["summary"]["message"] for code, one in checks.items()},
        errors=tuple(code for code, one in checks.items() if one.get("severity") == "HEALTH_ERR"),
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
        free=min((free for name, free in room.items() if name not in storage.pools), default=0),
        room=room,
        paused="norebalance" in osds.get("flags", ""),
        pools={pool["name"]: pool["stats"]["stored"] for pool in df["pools"]},
        io={name: groups.get(key, 0) for name, key in IO.items()},
        by_class=all(storage.classes.get(pool) for pool in POOLS),
        outdated=tuple(sorted(outdated(quorum["monmap"], daemons, hosts))),
        purgeable=purgeable,
        reserve_open=is_reserve_open(osds),
        needed=tuple(sorted(_needed(quorum, dict(zip(hosts, stops, strict=True))))),
    )


def is_reserve_open(osds: Mapping[str, Any]) -> bool:
    """Return whether `osd dump` shows a raised full ratio."""
    return bool(osds.get("full_ratio", FULL) > FULL + 0.001)  # Ceph writes 0.94999998


def outdated(
    monmap: Mapping[str, Any], daemons: Iterable[Mapping[str, Any]], hosts: Mapping[str, list[int]]
) -> set[str]:
    """Return the hosts whose Ceph release, per `osd metadata`, is too old to run a monitor."""
    old = {
        each["id"]
        for each in daemons
        if (major := each.get("ceph_version_short", "").partition(".")[0]).isdigit()
        and int(major) < monmap["min_mon_release"]
    }
    return {host for host, numbers in hosts.items() if old.intersection(numbers)}


def _needed(quorum: Mapping[str, Any], stops: Mapping[str, Mapping[str, Any]]) -> set[str]:
    """Return the hosts whose OSDs are not ok to stop, or whose monitor the quorum needs."""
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
