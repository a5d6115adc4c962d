"""The steps that promote a client to a server of Nomad and of Consul on every network."""

from __future__ import annotations

from bob.members.servers import judge
from bob.members.servers.configure import configure, servers_of
from bob.members.servers.retire import retire
from bob.members.servers.step import ServerStep
from bob.operations.step import OperationContext
from bob.state.view import ClusterView
from bob.waiting import Deadline


class Join(ServerStep):
    """Restart the node's agents as servers, keeping its data and running tasks."""

    name = "join"
    title = "Promote the node in Consul and Nomad"

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        return "" if _is_past(context) else judge.runs_as_server(view, self.node)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        servers = servers_of(context.view(), adding=self.node)
        configure(context, self.node, servers, self.name, deadline)
        self.wait(context, deadline, f"See journalctl -u 'consul-*' -u nomad on {self.node}.")

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        retire(context, self.node, deadline, "join-undo")


class Vote(ServerStep):
    """Wait until the node is a stable voter. Autopilot promotes it after ten healthy seconds."""

    name = "vote"
    title = "Wait until the node is a stable voter in every quorum"

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        return "" if _is_past(context) else judge.lacks(view, self.node)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        cure = f"Check its journal. bob op abort demotes {self.node} again."
        self.wait(context, deadline, cure)


def _is_past(context: OperationContext) -> bool:
    """Return whether the old server's retirement, which follows this node's vote, has begun.

    If the new server is lost after that, the operation still completes and the quorum duty replaces
    it.
    """
    return not context.operation.abortable
