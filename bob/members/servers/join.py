"""A client becomes a server: of Consul on every network, and of Nomad."""

from __future__ import annotations

from bob.members.servers import judge
from bob.members.servers.configure import configure, servers_of
from bob.members.servers.retire import retire
from bob.members.servers.step import ServerStep
from bob.operations.step import OperationContext
from bob.state.view import ClusterView
from bob.waiting import Deadline


class Join(ServerStep):
    """It runs as a server everywhere. Its data and its tasks stay as they are."""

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
    """Autopilot gives it a vote after ten seconds without a fault, and we see it stay healthy."""

    name = "vote"
    title = "Wait until the node is a stable voter in every quorum"

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        return "" if _is_past(context) else judge.lacks(view, self.node)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        cure = f"Check its journal. bob op abort demotes {self.node} again."
        self.wait(context, deadline, cure)


def _is_past(context: OperationContext) -> bool:
    """Another server is already on its way out, which began when this one had its vote.

    Should this one be lost meanwhile, the rest is done all the same, and the keeper replaces it.
    """
    return not context.operation.abortable
