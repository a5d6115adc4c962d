"""The step that creates the CephFS of the shares, or takes it down."""

from __future__ import annotations

from typing import Any

from bob.clients.ceph import Ask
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
NOT_JOINABLE = 1


class FileSystem(Step[OperationContext]):
    """Keep the file system up exactly while shares are deployed. It is never deleted."""

    name = "cephfs"
    title = "Start or stop CephFS, for shares"

    def probe(self, context: OperationContext) -> Probe:
        if METADATA not in record.read(context).pools or context.operation.requested_by == ROBOT:
            return DONE  # an operator may have stopped it for a repair
        found = _map(context)
        if not _wanted(context):
            return needed("it is up") if found.get("max_mds") or found.get("up") else DONE
        if not _is_up(found):
            return needed("it is down")
        differ = untuned(record.ceph(context).get("config dump"), TUNED)
        return needed("its settings differ") if differ else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        ceph = record.ceph(context)
        ceph.ask(Ask("config assimilate-conf", data=files.ini(TUNED)))
        found, wanted = _map(context), _wanted(context)
        if wanted and _is_up(found):
            return
        if not found:
            # After a rebuild of the monitors, a plain `fs new` would start with an empty root.
            held = ceph.has_objects(METADATA)
            new = {"fs_name": FILE_SYSTEM, "metadata": METADATA, "data": DATA}
            ceph.ask(Ask("fs new", new | {"force": held, "recover": held}))
        settings = {"standby_count_wanted": 0, "max_mds": 1, "joinable": "true"}
        for name, value in (settings if wanted else {"down": "true"}).items():
            ceph.ask(Ask("fs set", {"fs_name": FILE_SYSTEM, "var": name, "val": str(value)}))
        self.wait_until_done(context, deadline, interval=1.0)


def _wanted(context: OperationContext) -> bool:
    return bool(tiers.read(context.consul).of(tiers.CEPHFS))


def _is_up(found: dict[str, Any]) -> bool:
    return bool(found.get("max_mds")) and not found["flags"] & NOT_JOINABLE


def _map(context: OperationContext) -> dict[str, Any]:
    found = (each["mdsmap"] for each in record.ceph(context).get("fs dump")["filesystems"])
    return next((each for each in found if each["fs_name"] == FILE_SYSTEM), {})
