"""Demote a server to a client or, if its host is down, just remove it from the quorums."""

from __future__ import annotations

from bob import logs
from bob.clients.api import Operator, RaftConfiguration, RaftPeer, majority
from bob.clients.http import Refused, Unreachable
from bob.errors import Temporary
from bob.members.servers import judge
from bob.members.servers.configure import configure, servers_of
from bob.members.servers.step import LOOK_SECONDS, ServerStep
from bob.operations.step import OperationContext
from bob.provision.certificates import NOMAD_REGION
from bob.state.view import ClusterView
from bob.waiting import Deadline, wait_for

GONE = ("left", "leaving")  # gossip states of Nomad servers that leave gracefully


class Retire(ServerStep):
    """Remove the node from Raft while it still runs, so that no quorum counts a stopped server."""

    name = "retire"
    title = "Remove the node from every quorum and demote it"
    final = True

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        return lack(context, view, self.node)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        retire(context, self.node, deadline, self.name)
        self.wait(context, deadline, f"See journalctl -u 'consul-*' -u nomad on {self.node}.")


def lack(context: OperationContext, view: ClusterView, node: str) -> str:
    """Return why the demotion is incomplete, or "" if nothing more can be done.

    The node must also be ready in Nomad, but only until the operation has failed once: an endless
    wait would block the replacement of lost servers.
    """
    if judge.acts(view, node) and not judge.stranded(view, node):
        return f"{node} is still a server"
    if _in_gossip(context, node):
        return f"Nomad's gossip still lists {node} as a server"
    ready = node in view.nodes and view.nodes[node].ready
    if view.alive(node) and not ready and not context.operation.failures:
        return f"{node} is not ready in Nomad"
    return ""


def retire(context: OperationContext, node: str, deadline: Deadline, step: str) -> None:
    """Remove the node from every quorum and reconfigure it as a client, in a task named `step`.

    The Nomad server is removed explicitly. Consul servers leave Raft by themselves, along with
    their gossip pool. If removed earlier, such a server and its callers would see no leader for up
    to a minute (`ReconcileInterval` in agent/consul/config.go), and the node's agent could not read
    its task.
    """
    view = context.view()
    for name, operator in context.operators.items():
        hand_over(operator, node, deadline)
        removable(operator, node, name)
    if view.alive(node) and judge.acts(view, node):
        leave(context.nomad.operator, node, "Nomad")
        servers = servers_of(view, without=node)
        configure(context, node, servers, step, deadline, forget_raft=True)
    for name, operator in context.operators.items():  # in case the node is dead or was re-added
        leave(operator, node, name)
    wait_for(
        lambda: _forgotten(context, node),
        what=f"the server {node} out of Nomad's gossip",
        deadline=deadline,
        interval=LOOK_SECONDS,
    )


def hand_over(operator: Operator, node: str, deadline: Deadline) -> None:
    """Transfer Raft leadership from `node` to another healthy voter, if `node` is the leader.

    If the transfer is not available, the node leaves as leader, which costs an election.
    """
    if (raft := operator.raft()).leader != _peer(raft, node) or raft.leader is None:
        return
    healthy = {s.id for s in operator.autopilot().servers if s.healthy and s.voter}
    heirs = [peer for peer in raft.peers if peer.id in healthy and peer.name != node]
    if not heirs:
        raise Temporary(f"no healthy server can take over the leadership from {node}")
    try:
        operator.transfer_leadership(heirs[0].id)
    except (Unreachable, Refused) as error:  # Consul 1.14 lacks this endpoint
        logs.get().warning("leadership not transferred", node=node, error=str(error))
        return

    def moved() -> bool:
        try:
            leader = operator.raft().leader
        except Temporary:
            return False
        return leader is not None and leader.name != node

    wait_for(moved, what=f"a leader other than {node}", deadline=deadline, interval=LOOK_SECONDS)


def leave(operator: Operator, node: str, name: str) -> None:
    """Remove the node's Raft peer. Raises `Temporary` if that would break the quorum."""
    if peer := removable(operator, node, name):
        operator.remove_peer(peer.id)


def removable(operator: Operator, node: str, name: str) -> RaftPeer | None:
    """Return the node's Raft peer, if any. Raises `Temporary` if the quorum depends on it."""
    raft = operator.raft()
    if (peer := _peer(raft, node)) is None:
        return None
    healthy = {s.name for s in operator.autopilot().servers if s.healthy}
    others = raft.voters - {node}
    if peer.voter and len(others & healthy) < majority(len(others)):
        raise Temporary(f"{name} would lose its quorum if {node} left")
    return peer


def _forgotten(context: OperationContext, node: str) -> bool:
    try:
        if not _in_gossip(context, node):
            return True
        context.nomad.operator.force_leave(f"{node}.{NOMAD_REGION}")
    except Temporary:  # the response waits for gossip and may exceed our timeout
        return False
    return False


def _in_gossip(context: OperationContext, node: str) -> bool:
    servers = context.nomad.state.servers()
    return any(server.name == node and server.status not in GONE for server in servers)


def _peer(raft: RaftConfiguration, node: str) -> RaftPeer | None:
    return next((peer for peer in raft.peers if peer.name == node), None)
