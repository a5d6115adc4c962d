"""`promote NODE`: make a client an additional server."""

from __future__ import annotations

from collections.abc import Iterable

from bob.errors import NotYet, PreflightRefused
from bob.members.servers import judge
from bob.members.servers.join import Join, Vote
from bob.members.servers.role import RecordServer
from bob.members.servers.settle import Refresh, Settle
from bob.members.servers.snapshot import Snapshot
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView


class Promote(Kind):
    """Promote a client. Also repairs a recorded server that runs as a client."""

    name = "promote"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return ("servers", f"node/{request.target}")

    def check(self, request: Request, view: ClusterView) -> None:
        node = request.target
        judge.require(view, node, view.specs)
        if raft := judge.leaderless(view):
            raise NotYet(
                f"{raft} has no leader, so no node can be promoted",
                cure="See bob status. If servers are lost for good: bob recover-quorum.",
            )
        if reason := judge.unfit(view, node):
            raise PreflightRefused(reason, cure="Only a healthy node can be promoted.")

    def done(self, request: Request, view: ClusterView) -> str:
        node = request.target
        full = judge.should_serve(view, node) and not judge.runs_as_server(view, node)
        return f"{node} is already a server" if full else ""

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        node = request.target
        if other := judge.crowded(view, node):
            zone, better = view.specs[node].zone, view.specs[other].zone
            yield (
                f"zone {zone} already has more servers than zone {better}: promote {other} "
                "instead, so that the loss of one zone does not break the quorum"
            )
        if judge.lacks_monitor(view, node):
            yield f"{node} cannot run a Ceph monitor until it has the servers' Debian release"
        count, wanted = len({*view.servers, node}), judge.wanted_servers(view)
        if count > wanted:
            yield (
                f"{count} servers are one more than the desired {wanted}: the robot will demote "
                "another server"
            )
        elif count % 2 == 0:
            yield f"{count} servers tolerate no more failures than {count - 1}"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        node = request.target
        return Snapshot(), RecordServer(node), Join(node), Vote(node), Settle(node), Refresh(node)


KIND = Promote()
