"""`bob rehearse`: fail a host on purpose, then bring it back."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from bob.errors import GuardRefused, NotYet, PreflightRefused, ScopeHeld
from bob.members.maintenance.guards import last_instance, quorum_loss
from bob.members.rehearsal.steps import KillAgents, Return, SwitchOff, Without, missing
from bob.members.removal.judge import DATA
from bob.members.servers import judge
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.services.catalogue import Catalogue, own_catalogue
from bob.services.places import instances_elsewhere, instances_on
from bob.services.specs import parse_spec
from bob.state.view import FENCED, MEMBER, ClusterView
from inventory.names import COMPUTE

BMC, AGENTS = "bmc", "agents"
SECONDS = 30.0


def only_copy(view: ClusterView, node: str, catalogue: Catalogue) -> Iterator[SafetyCheck]:
    """Object if the node holds the only copy of some data, or a copy needed for a quorum.

    The data is unavailable while the host is down, and an only copy is lost if the host never
    returns.
    """
    known, here = catalogue.extended(view.catalogue), instances_on(view, node)
    for name in sorted(here):
        document = view.services.get(name)
        if document is None or name not in known.names():
            continue
        spec = parse_spec(document)
        wanted, left = spec.count, instances_elsewhere(view, view.jobs[name], node)
        if not spec.nodes or left >= known.service(name).least(wanted):
            continue
        if not left:
            yield SafetyCheck(
                DATA,
                f"{name} has its data only on {node}: it stops while {node} is down, and the data "
                f"is lost if {node} never boots again",
                cure=f"Choose another host, or make a copy first: bob service show {name}.",
            )
        else:
            yield SafetyCheck(
                DATA,
                f"{name} would run on {left} of {wanted} nodes, which is no quorum: it stops while "
                f"{node} is down",
                cure=f"Wait until all its instances are running: bob service show {name}.",
            )
    if volumes := view.volumes.get(node):
        yield SafetyCheck(
            DATA,
            f"the volumes {', '.join(volumes)} exist only on {node}",
            cure="Choose another host, or make a copy first.",
        )


class Unsound(GuardRefused, NotYet):
    """The cluster would not survive another failure.

    This risk cannot be accepted, because no robot would be left to bring the host back. The
    condition may clear within seconds, though.
    """


class Rehearse(Kind):
    """Rehearse a host failure.

    Parameters: `seconds` (length of the outage) and `by` (what causes it: the host's BMC or its own
    agent).
    """

    name = "rehearse"

    def __init__(self, catalogue: Catalogue) -> None:
        self.catalogue = catalogue

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """Lock the node and "servers", so that the robot replaces no server during the outage."""
        return (f"node/{request.target}", "servers")

    def check(self, request: Request, view: ClusterView) -> None:
        node = request.target
        judge.require(view, node, view.specs)
        if view.held:
            scope, operation = next(iter(view.held.items()))
            raise ScopeHeld(
                f"operation {operation} is still running ({scope}): a failure now shows little and "
                "may do harm",
                cure=f"Wait for it (bob op watch {operation}), then try again.",
            )
        if (state := view.specs[node].state) != MEMBER:
            raise PreflightRefused(
                f"{node} is {state}", cure=f"Return it to service: bob maintain {node} --off"
            )
        if not view.nomad_known:
            raise NotYet("Nomad is not responding", cure="See: bob status")
        for name, spec in view.specs.items():
            if spec.state == MEMBER and (lack := missing(view, name)):
                raise Unsound(
                    f"{lack}: two hosts would be down at once",
                    cure="Bring it back first: bob doctor",
                )
        for guard in quorum_loss(view, node):
            raise Unsound(guard.reason, cure=guard.cure)
        for name, host in sorted(view.compute.items()):
            if host.waits:
                raise NotYet(
                    f"the VMs of {name} are being evacuated: it is {host.stage}",
                    cure="Wait until they are running: bob ha status",
                )
            other = name != node and name in view.specs and view.specs[name].state == MEMBER
            if other and host.stage == FENCED:
                raise Unsound(
                    f"{name} is still fenced: two hosts would be out of service at once",
                    cure="Wait until it is in service: bob ha status",
                )

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        yield from only_copy(view, request.target, self.catalogue)
        yield from last_instance(view, request.target, self.catalogue)

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        node = request.target
        if host := view.compute.get(node):
            if host.vms:
                yield f"{host.vms} VMs on {node} are killed and evacuated to other hosts"
        elif any(one.name == node and COMPUTE in one.roles for one in view.cluster.nodes):
            yield f"without compute_ha, the VMs of {node} are not evacuated"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        seconds = float(request.params.get("seconds", SECONDS))
        by_bmc = request.params.get("by") == BMC
        return SwitchOff() if by_bmc else KillAgents(seconds), Without(seconds), Return()


KIND = Rehearse(own_catalogue())
