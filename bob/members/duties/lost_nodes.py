"""Reschedule a dead host's instances without waiting for Nomad's heartbeat timeout.

Nomad relies on heartbeats alone and waits several seconds, or 12 s or more after a leader change.
Gossip detects a failure in 2 to 3 s, and a host that has failed on every network is either powered
off or unusable. This duty purges such a node from Nomad, which has the same effect as marking it
down. When the host returns, its agent re-registers by itself.

These cases are left to Nomad: a node that has failed on only some networks, a node that left
gracefully, clusters with a single network (no second opinion), and many simultaneous failures,
where the fault may be on the leader's side.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from bob.clients.consul import MemberStatus, failed_everywhere
from bob.clients.nomad import Node
from bob.operations.duty import Action, Do, Memory, Say
from bob.operations.step import LeaderContext
from bob.state.view import MEMBER, ClusterView

INTERVAL = 2.0
LEAST_NETWORKS = 2
LARGEST_SHARE = 1 / 3  # of the nodes


class LostNodes:
    """Purge nodes that have failed on every network from Nomad.

    Nodes in maintenance are skipped: they run nothing, and a purge would discard their state in
    Nomad.
    """

    name = "lost-nodes"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        networks = view.cluster.network_names()
        if len(networks) < LEAST_NETWORKS or not view.nomad_known:
            return ()
        failed = failed_everywhere(view.members.get(name, {}).values() for name in networks)
        silent = [name for name in view.specs if name in failed]
        lost = [
            view.nodes[name]
            for name in silent
            if name in view.nodes and view.nodes[name].ready and view.specs[name].state == MEMBER
        ]
        if not lost:
            return ()
        names = ", ".join(node.name for node in lost)
        if len(silent) > max(1, LARGEST_SHARE * len(view.specs)):
            return (Say(f"{names} left to Nomad: {len(silent)} nodes are down at once"),)
        return [
            Do(
                f"reschedule the instances of {node.name}, which is down on every network",
                partial(_forget, node),
            )
            for node in lost
        ]


def _forget(node: Node, context: LeaderContext) -> None:
    """Purge the node from Nomad, unless it has come back.

    The view may be many seconds old if the cluster has just lost leaders, and a purge would stop
    whatever has started on the node since. Also, a node that re-registers before the schedulers
    have processed its loss stays `initializing` until something changes on it (`UpdateStatus` in
    nomad/node_endpoint.go).
    """
    for consul in context.networks.values():
        members = {member.name: member.status for member in consul.agent.members()}
        if members.get(node.name) is MemberStatus.ALIVE:
            return
    context.nomad.nodes.purge(node.id)


DUTY = LostNodes()
