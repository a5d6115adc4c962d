"""The step that creates the CephFS of the shares, or takes it down."""

from __future__ import annotations

from typing import Any

from bob.clients.ceph import Ask, Ceph
from bob.operations.record import ROBOT
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.storage import files, record, tiers
from bob.storage.optional import DATA, FILE_SYSTEM, METADATA
from bob.storage.pools import untuned
from bob.waiting import Deadline

TUNED: dict[str, dict[str, float]] = {
    "global": {"mds_beacon_interval": 1, "mds_beacon_grace": 6},
    "mon": {
        # With the default of 5 s, a monitor would take its own ticks for a delay, and start over.
        "mon_tick_interval": 1,
        # This replaces `mds_beacon_grace` if the MDS's host had a monitor too. The default is 60 s.
        "mds_beacon_mon_down_grace": 6,
        # A new MDS goes through four states, and each waits for a proposal. The default is 1 s.
        "paxos_propose_interval": 0.5,
        # A dead manager holds CephFS caps, which block a gateway's mount until its failover.
        "mon_mgr_beacon_grace": 10,
    },
    # A new MDS serves nobody while it waits for the clients, which may have died with the old one.
    "mds": {"mds_reconnect_timeout": 5, "mds_tick_interval": 1},
}
NAME = {"fs_name": FILE_SYSTEM}
RUNNING = {"standby_count_wanted": "0", "max_mds": "1", "joinable": "true"}
NOT_JOINABLE = 1


class FileSystem(Step[OperationContext]):
    """Keep the file system up exactly while shares are deployed. Its data is never deleted."""

    name = "cephfs"
    title = "Start or stop CephFS, for shares"

    def probe(self, context: OperationContext) -> Probe:
        if METADATA not in record.read(context).pools or context.operation.requested_by == ROBOT:
            return DONE  # an operator may have stopped it for a repair
        found = _map(context)
        if not _wanted(context):
            return needed("it is up") if found else DONE
        if not _is_up(found):
            return needed("it is down")
        differ = untuned(record.ceph(context).get("config dump"), TUNED)
        return needed("its settings differ") if differ else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        ceph = record.ceph(context)
        ceph.ask(Ask("config assimilate-conf", data=files.ini(TUNED)))
        found = _map(context)
        if _wanted(context):
            _start(ceph, found)
        elif found:
            # Not `fs set down`: after a restart from that state, Ceph 18.2.7 writes a journal whose
            # replay crashes every MDS. `fs rm` only drops the map, and keeps the pools.
            ceph.ask(Ask("fs fail", NAME), Ask("fs rm", NAME | {"yes_i_really_mean_it": True}))
        self.wait_until_done(context, deadline, interval=1.0)


def _start(ceph: Ceph, found: dict[str, Any]) -> None:
    if not found:
        # A plain `fs new` would start with an empty root.
        held = ceph.has_objects(METADATA)
        pools = {"metadata": METADATA, "data": DATA}
        ceph.ask(Ask("fs new", NAME | pools | {"force": held, "recover": held}))
    if not _is_up(found):
        for name, value in RUNNING.items():
            ceph.ask(Ask("fs set", NAME | {"var": name, "val": value}))


def _wanted(context: OperationContext) -> bool:
    return bool(tiers.read(context.consul).of(tiers.CEPHFS))


def _is_up(found: dict[str, Any]) -> bool:
    return bool(found.get("max_mds")) and not found["flags"] & NOT_JOINABLE


def _map(context: OperationContext) -> dict[str, Any]:
    found = (each["mdsmap"] for each in record.ceph(context).get("fs dump")["filesystems"])
    return next((each for each in found if each["fs_name"] == FILE_SYSTEM), {})
