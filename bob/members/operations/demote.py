"""`demote NODE`: turn a server into a client without replacing it."""

from __future__ import annotations

from collections.abc import Iterable

from bob.errors import GuardRefused, NotYet
from bob.members.servers import judge
from bob.members.servers.retire import Retire
from bob.members.servers.role import RecordClient
from bob.members.servers.settle import Refresh, Settle
from bob.members.servers.snapshot import Snapshot
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView


class Demote(Kind):
    """Demote a server. Also repairs a recorded client that still runs as a server."""

    name = "demote"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return ("servers", f"node/{request.target}")

    def check(self, request: Request, view: ClusterView) -> None:
        node = request.target
        judge.require(view, node, view.specs)
        if not set(view.servers) - {node}:
            raise GuardRefused(f"{node} is the last server", cure="Promote another node first.")
        if raft := judge.leaderless(view):
            raise NotYet(
                f"{raft} has no leader, so no server can leave",
                cure="See bob status. If servers are lost for good: bob recover-quorum.",
            )
        if judge.spare(view, node) < 0:
            raise GuardRefused(
                f"without {node} the other servers have no quorum",
                cure="Wait until they are healthy, or promote another node first.",
            )

    def done(self, request: Request, view: ClusterView) -> str:
        node = request.target
        idle = node in view.specs and not judge.should_serve(view, node)
        return f"{node} is already a client" if idle and not judge.acts(view, node) else ""

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        node = request.target
        counts = judge.wanted_servers(view) > 1 and judge.votes_somewhere(view, node)
        if counts and judge.spare(view, node) == 0:
            yield SafetyCheck(
                "quorum-loss",
                f"without {node}, the loss of one more server stops the cluster",
                cure="Promote another node first.",
            )

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        left = len(set(view.servers) - {request.target})
        if left < judge.wanted_servers(view):
            yield "the robot will promote another node, possibly this one again"
        elif left % 2 == 0:
            yield f"{left} servers tolerate no more failures than {left - 1}"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        node = request.target
        return Snapshot(), RecordClient(node), Retire(node), Settle(node), Refresh(node)


KIND = Demote()
