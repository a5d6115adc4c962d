"""`replace-server`: promote a client, then demote the server that it replaces, alive or lost.

The target is the old server; `params["by"]` names the new one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from bob.errors import GuardRefused, UsageError
from bob.members.operations.promote import KIND as PROMOTE
from bob.members.servers import judge
from bob.members.servers.join import Join, Vote
from bob.members.servers.retire import Retire
from bob.members.servers.role import RecordClient, RecordServer
from bob.members.servers.settle import Refresh, Settle
from bob.members.servers.snapshot import Snapshot
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import MEMBER, ClusterView


class ReplaceServer(Kind):
    """Promote and demote in one operation, so that nothing else changes the quorum in between."""

    name = "replace-server"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return ("servers", f"node/{request.target}", f"node/{new_server(request)}")

    def check(self, request: Request, view: ClusterView) -> None:
        new = new_server(request)
        judge.require(view, request.target, view.specs)
        PROMOTE.check(Request(PROMOTE.name, new), view)
        if judge.should_serve(view, new):  # this would drop a server without a safety check
            raise UsageError(
                f"{new} is already a server, so it cannot replace {request.target}",
                cure="Choose a client, or leave out --by.",
            )
        if judge.spare(view, request.target, new) < 0:
            raise GuardRefused(
                f"even with {new}, the servers other than {request.target} have no quorum",
                cure="Wait until they are healthy.",
            )

    def done(self, request: Request, view: ClusterView) -> str:
        new, old = new_server(request), request.target
        if old not in view.specs or judge.should_serve(view, old) or judge.acts(view, old):
            return ""
        return PROMOTE.done(Request(PROMOTE.name, new), view)

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        old, new = view.specs[request.target].zone, view.specs[new_server(request)].zone
        zones = view.zones() + Counter({new: 1})
        if zones[new] - (zones[old] - 1) > 1 and view.specs[request.target].state == MEMBER:
            yield (
                f"zone {new} would have more servers than zone {old}: the robot will promote a "
                f"node of zone {old} again, unless it is in maintenance"
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        new, old = new_server(request), request.target
        return (
            Snapshot(),
            RecordServer(new),
            Join(new),
            Vote(new),
            RecordClient(old),
            Retire(old),
            Settle(old),
            Refresh(old),
        )


def new_server(request: Request) -> str:
    """Return the name of the node to promote."""
    return str(request.params["by"])


KIND = ReplaceServer()
