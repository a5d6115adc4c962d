"""Reconcile Ceph with the cluster.

Deploys Ceph when the inventory asks for it, keeps the monitors on the servers, and adds new nodes.
"""

from __future__ import annotations

from collections.abc import Sequence

from bob.operations.duty import Action, Memory, Submit
from bob.operations.record import Request
from bob.state.view import MEMBER, ClusterView
from bob.storage import placement, record, report
from bob.storage.operations.deploy_storage import DeployStorage
from bob.storage.record import Host, Storage

INTERVAL = 10.0
AGAIN_SECONDS = 600.0  # retry delay after an attempt that had no effect


class StorageKeeper:
    """The duty that requests Ceph deployments. The quorum duty replaces a lost server first."""

    name = "storage"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        known = record.of_view(view)
        if record.SCOPE in view.held or view.held.keys() & {"cluster", "servers"}:
            return ()
        reason = lacking(view, known)
        last, at = memory.get("tried", ("", 0.0))
        if not reason or (reason == last and now - at < AGAIN_SECONDS):
            return ()
        memory["tried"] = reason, now
        return (Submit(Request(DeployStorage.name, record.NAME), reason),)


def lacking(view: ClusterView, known: Storage | None) -> str:
    """Return the reason to deploy Ceph now, or "" if that is unnecessary or not yet possible."""
    members = [name for name, spec in view.specs.items() if spec.state == MEMBER]
    up = [name for name in members if view.alive(name)]
    if known is None:
        is_new_single = len(view.specs) == 1 and "compute" not in view.services
        wanted = view.cluster.storage is not None and (len(up) >= placement.COPIES or is_new_single)
        return "the inventory asks for Ceph" if wanted and up == members else ""
    if not known.founded:
        return ""  # the initial deployment either continues or reports its failure
    quorum = [name for name in known.mons if view.alive(name)]
    if change := placement.next_change(view.servers, list(known.mons), quorum, up):
        more = isinstance(change, placement.Add)
        return f"{change.node} is {'a server without' if more else 'a client with'} a monitor"
    if new := [name for name in up if not known.hosts.get(name, Host()).joined]:
        return f"{', '.join(new)} {'is' if len(new) == 1 else 'are'} new"
    if known.keyed is not None and (bare := {*view.servers} & {*up} - {*known.keyed}):
        return f"{min(bare)} is a server without Ceph's admin key"
    if known.min_copies < known.copies - 1 and not report.of_view(view).missing_copies:
        return "all data has its new replicas"
    if known.version < record.VERSION and set(known.hosts) <= set(up):
        return "an earlier version of Bob deployed it"
    return ""


DUTY = StorageKeeper()
