"""The steps about quorums as a part of the removal of a node, which may be no server at all.

Another node becomes a server first, when one is needed and fit, so that no quorum shrinks on the
way. Which one is settled when the operation is recorded: it is among the operation's scopes.
"""

from __future__ import annotations

from bob.members.servers.join import Join, Vote
from bob.members.servers.retire import Retire
from bob.members.servers.role import RecordClient, RecordServer
from bob.members.servers.settle import Refresh, Settle
from bob.members.servers.snapshot import Snapshot
from bob.members.servers.step import ServerStep
from bob.operations.record import Operation
from bob.operations.step import DONE, OperationContext, Probe, Step
from bob.waiting import Deadline

SERVERS = "servers"
NODE = "node/"


def scopes_of(node: str, *, server: bool, stand_in: str) -> tuple[str, ...]:
    """What the removal of `node` holds. `stand_in` becomes a server first; "" for nobody."""
    quorum = (SERVERS,) if server else ()
    return (f"{NODE}{node}", *quorum, *((f"{NODE}{stand_in}",) if stand_in else ()))


def stand_in_of(operation: Operation) -> str:
    """The node that becomes a server first; "" for nobody."""
    own = f"{NODE}{operation.target}"
    nodes = [s.removeprefix(NODE) for s in operation.scopes if s.startswith(NODE) and s != own]
    return nodes[0] if nodes else ""


class _OfStandIn(ServerStep):
    """A step for the node that stands in; there may be none."""

    def __init__(self) -> None:
        super().__init__("")

    def probe(self, context: OperationContext) -> Probe:
        self.node = stand_in_of(context.operation)
        return super().probe(context) if self.node else DONE

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        self.node = stand_in_of(context.operation)
        if self.node:
            super().undo(context, deadline)


class RecordStandIn(_OfStandIn, RecordServer):
    """Another node takes its place: note that."""

    title = "Record the node that replaces it as a server"


class JoinStandIn(_OfStandIn, Join):
    """It becomes a server."""

    title = "Promote the replacement in Consul and Nomad"


class VoteStandIn(_OfStandIn, Vote):
    """It gets a vote."""

    title = "Wait until the replacement is a stable voter in every quorum"


class _OfServer(Step[OperationContext]):
    """A step that only the removal of a server needs."""

    def probe(self, context: OperationContext) -> Probe:
        return super().probe(context) if SERVERS in context.operation.scopes else DONE  # type: ignore[safe-super]

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if SERVERS in context.operation.scopes:
            super().undo(context, deadline)


class SnapshotFirst(_OfServer, Snapshot):
    """Before a quorum changes, its state is kept."""


class RecordNone(_OfServer, RecordClient):
    """Note that the node is a server no more."""


class RetireServer(_OfServer, Retire):
    """Take its votes away."""


class SettleRest(_OfServer, Settle):
    """Have autopilot keep the servers that are left."""


class RefreshRest(_OfServer, Refresh):
    """Bring the new list of servers to every node."""


def before() -> tuple[Step[OperationContext], ...]:
    """Make another node a server."""
    return (SnapshotFirst(), RecordStandIn(), JoinStandIn(), VoteStandIn())


def after(node: str) -> tuple[Step[OperationContext], ...]:
    """Make the node none, and have the others know."""
    return (RecordNone(node), RetireServer(node), SettleRest(node), RefreshRest(node))
