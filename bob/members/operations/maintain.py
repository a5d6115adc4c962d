"""`bob maintain`: take a node out of service, or return it to service with `--off`."""

from __future__ import annotations

from collections.abc import Iterable

from bob.errors import NotYet, PreflightRefused, UsageError
from bob.members.maintenance.guards import last_instance, quorum_loss, thinner
from bob.members.maintenance.steps import Admit, Drain, Mark, Unmark
from bob.members.maintenance.vms import MoveVms, Reopen
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.project_services.netns.draining import MoveNamespaces
from bob.services.catalogue import Catalogue, own_catalogue
from bob.state.view import MAINTENANCE, MEMBER, ClusterView
from bob.storage.hosts import Rest, Wake, rests

DEADLINE_SECONDS = 600.0


class Maintain(Kind):
    """Start or end a node's maintenance.

    Parameters: `off` (return to service), `deadline` (seconds until the remaining instances are
    stopped) and `leave_vms` (VMs stay and go down with the host).

    A server keeps its role; the mark only excludes it from new work.
    """

    name = "maintain"

    def __init__(self, catalogue: Catalogue) -> None:
        self.catalogue = catalogue

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (f"node/{request.target}",)

    def check(self, request: Request, view: ClusterView) -> None:
        name = request.target
        if name not in view.specs:
            raise UsageError(
                f"there is no node {name!r}", cure=f"Available: {', '.join(sorted(view.specs))}."
            )
        state = view.specs[name].state
        if state not in (MEMBER, MAINTENANCE):
            raise PreflightRefused(
                f"{name} is {state}", cure="Wait for its running operation: bob op ls"
            )
        if not view.nomad_known:
            raise NotYet("Nomad is not responding", cure="See: bob status")
        if request.params.get("off"):
            return
        if name not in view.nodes or not view.nodes[name].ready:
            raise PreflightRefused(
                f"{name} is down, so there is nothing to drain: its instances are rescheduled",
                cure=f"Bring it up and try again, or remove it for good: bob remove-node {name}",
            )
        if (host := view.compute.get(name)) and host.waits:  # maintenance would halt the evacuation
            raise NotYet(
                f"the VMs of {name} are being evacuated: it is {host.stage}",
                cure="Wait until they are running: bob ha status",
            )

    def done(self, request: Request, view: ClusterView) -> str:
        name, spec = request.target, view.specs.get(request.target)
        node = view.nodes.get(name)
        if spec is None or node is None or node.draining:
            return ""
        if request.params.get("off"):
            return f"{name} is in service" if spec.state == MEMBER and node.eligible else ""
        quiet = spec.state == MAINTENANCE and not node.eligible
        quiet &= bool(request.params.get("leave_vms")) or not _vms(view, name)
        return f"{name} is in maintenance" if quiet else ""

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if request.params.get("off"):
            return
        yield from quorum_loss(view, request.target)
        yield from last_instance(view, request.target, self.catalogue)
        yield from rests(view, request.target)

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        if request.params.get("off"):
            return
        yield from thinner(view, request.target, self.catalogue)
        if request.params.get("leave_vms") and (count := _vms(view, request.target)):
            yield f"{count} VMs stay on {request.target} and go down with it"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        if request.params.get("off"):
            return (Wake(), Admit(), Unmark(), Reopen())
        drain = Drain(float(request.params.get("deadline", DEADLINE_SECONDS)))
        vms = () if request.params.get("leave_vms") else (MoveVms(),)
        return (*vms, Rest(), Mark(), MoveNamespaces(), drain)


def _vms(view: ClusterView, node: str) -> int:
    return view.compute[node].vms if node in view.compute else 0


KIND = Maintain(own_catalogue())
