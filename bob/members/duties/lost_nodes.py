"""What ran on a host that is gone starts elsewhere at once, not when Nomad misses its heartbeat.

Nomad gives a node several seconds, and after a change of its leader 12 s or more: it knows nothing
but heartbeats. Gossip knows after 2 to 3 s that a host is silent, and one that is silent on every
network has no power, or none that is of use to anybody. Nomad then forgets the node, which has the
same effect as calling it down. When the host comes back, its agent registers by itself.

Left to Nomad: a node that is silent on some networks only, one that said goodbye, clusters with one
network (there is no second opinion), and a day on which much is silent at once: then it may be us.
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
    """See the module. A node in maintenance runs nothing, and what is noted of it would be lost."""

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
    """Unless it is back: a look at a cluster that has just lost leaders may take many seconds.

    Nomad would take away what has started there by then. And a node that registers anew before the
    schedulers have heard of its loss stays `initializing` until something changes on it
    (`UpdateStatus` in nomad/node_endpoint.go).
    """
    for consul in context.networks.values():
        members = {member.name: member.status for member in consul.agent.members()}
        if members.get(node.name) is MemberStatus.ALIVE:
            return
    context.nomad.nodes.purge(node.id)


DUTY = LostNodes()
