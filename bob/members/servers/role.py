"""The steps that record a node's desired role before the node is reconfigured."""

from __future__ import annotations

from bob.members.servers.step import ServerStep
from bob.operations.step import OperationContext
from bob.state.view import CLIENT, SERVER, ClusterView
from bob.waiting import Deadline


class RecordServer(ServerStep):
    """Set the node's desired role to server."""

    name = "wish-server"
    title = "Record the node as a server"

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        return _lack(view, self.node, SERVER)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        since = context.operation.id
        context.records.change_node(self.node, role=SERVER, server_since=since)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if _begun(context, self.name, "join"):  # rolling back `join` also demotes the node
            context.records.change_node(self.node, role=CLIENT)


class RecordClient(ServerStep):
    """Set the node's desired role to client."""

    name = "wish-client"
    title = "Record the node as a client"

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        return _lack(view, self.node, CLIENT)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.change_node(self.node, role=CLIENT)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if _begun(context, self.name):
            context.records.change_node(self.node, role=SERVER)


def _begun(context: OperationContext, *names: str) -> bool:
    """Return whether any of the named steps was attempted.

    If not, the node already had the desired role and the robot was only reconciling it.
    """
    return any(step.attempts for step in context.operation.steps if step.name in names)


def _lack(view: ClusterView, node: str, role: str) -> str:
    spec = view.specs.get(node)
    return "" if spec is None or spec.role == role else f"{node} is recorded as a {spec.role}"
