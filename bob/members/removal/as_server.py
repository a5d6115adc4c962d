"""The quorum steps of `remove-node`, which do nothing if the node is not a server.

If a replacement is needed and available, it is promoted first, so that no quorum shrinks. The
replacement is chosen when the operation is recorded, and is stored in the operation's scopes.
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
    """Return the scopes that removing `node` locks. `stand_in` is its replacement, or ""."""
    quorum = (SERVERS,) if server else ()
    return (f"{NODE}{node}", *quorum, *((f"{NODE}{stand_in}",) if stand_in else ()))


def stand_in_of(operation: Operation) -> str:
    """Return the node to promote as the target's replacement, or "" if there is none."""
    own = f"{NODE}{operation.target}"
    nodes = [s.removeprefix(NODE) for s in operation.scopes if s.startswith(NODE) and s != own]
    return nodes[0] if nodes else ""


class _OfStandIn(ServerStep):
    """A mixin that runs a step on the replacement node, or skips it if there is none."""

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
    """Record the replacement as a server."""

    title = "Record the node that replaces it as a server"


class JoinStandIn(_OfStandIn, Join):
    """Promote the replacement."""

    title = "Promote the replacement in Consul and Nomad"


class VoteStandIn(_OfStandIn, Vote):
    """Wait until the replacement is a voter."""

    title = "Wait until the replacement is a stable voter in every quorum"


class _OfServer(Step[OperationContext]):
    """A mixin that skips a step unless the node being removed is a server."""

    def probe(self, context: OperationContext) -> Probe:
        return super().probe(context) if SERVERS in context.operation.scopes else DONE  # type: ignore[safe-super]

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if SERVERS in context.operation.scopes:
            super().undo(context, deadline)


class SnapshotFirst(_OfServer, Snapshot):
    """Snapshot the Raft state before the quorums change."""


class RecordNone(_OfServer, RecordClient):
    """Record that the node is no longer a server."""


class RetireServer(_OfServer, Retire):
    """Remove the node from every quorum."""


class SettleRest(_OfServer, Settle):
    """Set autopilot's minimum quorum to the number of remaining servers."""


class RefreshRest(_OfServer, Refresh):
    """Write the new server list to every node."""


def before() -> tuple[Step[OperationContext], ...]:
    """Return the steps that promote the replacement."""
    return (SnapshotFirst(), RecordStandIn(), JoinStandIn(), VoteStandIn())


def after(node: str) -> tuple[Step[OperationContext], ...]:
    """Return the steps that demote `node` and update the other nodes."""
    return (RecordNone(node), RetireServer(node), SettleRest(node), RefreshRest(node))
