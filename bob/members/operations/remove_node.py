"""`remove-node NODE`: permanently remove a node, alive or dead, and purge its records."""

from __future__ import annotations

from collections.abc import Iterable

from bob.members.maintenance.guards import thinner
from bob.members.removal import as_server, judge
from bob.members.removal.steps import Forget, LeaveCloud, MarkLeaving, SeeNoVms, Vacate, Wipe
from bob.members.servers.judge import substitute
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.project_services.netns.draining import MoveNamespaces
from bob.services.catalogue import Catalogue, own_catalogue
from bob.state.view import ClusterView
from bob.storage import record
from bob.storage.hosts import GiveBack, leaves

DRAIN_SECONDS = 600.0


class RemoveNode(Kind):
    """Remove the target node from the cluster.

    A server is first replaced by the best client. A live host is wiped by its own agent. Parameter:
    `deadline`, the seconds until instances that have not moved are stopped.
    """

    name = "remove-node"

    def __init__(self, catalogue: Catalogue) -> None:
        self.catalogue = catalogue

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        node = request.target
        scopes = as_server.scopes_of(
            node, server=judge.is_server(view, node), stand_in=substitute(view, node)
        )
        return (*scopes, record.SCOPE) if record.of_view(view) else scopes

    def check(self, request: Request, view: ClusterView) -> None:
        judge.refuse(view, request.target)

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        yield from judge.guards(view, request.target, self.catalogue)
        yield from leaves(view, request.target)

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        if other := substitute(view, request.target):
            yield f"{other} is promoted to replace {request.target}"
        yield from thinner(view, request.target, self.catalogue)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        node = request.target
        return (
            MarkLeaving(),
            MoveNamespaces(),
            Vacate(float(request.params.get("deadline", DRAIN_SECONDS))),
            SeeNoVms(),
            *as_server.before(),
            *as_server.after(node),
            GiveBack(),
            Wipe(),
            LeaveCloud(),
            Forget(),
        )


KIND = RemoveNode(own_catalogue())
