"""`rotate-ca`: replaces all CAs in three stages. With `prepare`, it ends after the first."""

from __future__ import annotations

from collections.abc import Iterable

from bob.ca_rotation.records import NAME, Rotation
from bob.ca_rotation.stage import Stage, unavailable
from bob.cloud.plan import COMPUTE
from bob.errors import PreflightRefused
from bob.members.servers.judge import refuse_sick
from bob.operations.kind import Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.provision.ca_bundles import STAGES, TRUST
from bob.services.catalogue import own_catalogue
from bob.services.jobs import is_current
from bob.services.specs import parse_spec
from bob.services.tls.endpoint import HAPROXY
from bob.state.view import ClusterView

OUTSIDE_CLIENTS = "outside-clients"


class RotateCa(Kind):
    """Rotates all CAs. A failure aborts and releases the scopes; a rerun resumes that stage."""

    name = "rotate-ca"
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return ("cluster", "servers", *(f"service/{name}" for name in _with_certificates(view)))

    def check(self, request: Request, view: ClusterView) -> None:
        if away := unavailable(view):
            raise PreflightRefused(
                f"{', '.join(away)}: down or not in service, and would be locked out by new CAs",
                cure="Bring it back, end its maintenance, or remove it (bob remove-node).",
            )
        refuse_sick(view)
        catalogue, compute = own_catalogue().extended(view.catalogue), view.services.get(COMPUTE)
        if compute and not is_current(catalogue, COMPUTE, parse_spec(compute)):
            raise PreflightRefused(
                "an older Bob deployed the cloud, so running VMs would lose their consoles",
                cure="Update it first: bob deploy cloud",
            )

    def done(self, request: Request, view: ClusterView) -> str:
        prepared = request.params.get("prepare") and _is_prepared(view)
        return "the new CAs are already trusted" if prepared else ""

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if HAPROXY in view.services and not (request.params.get("prepare") or _is_prepared(view)):
            yield SafetyCheck(
                OUTSIDE_CLIENTS,
                "browsers, clouds.yaml files and other outside clients know only the old CA",
                "Run bob rotate ca --prepare first, and hand out the output of bob certificate ca.",
            )

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        restarted = (name for name in _with_certificates(view) if name != HAPROXY)
        if single := [name for name in restarted if view.services[name]["count"] == 1]:
            yield f"{', '.join(single)}: a single instance, which may be down while it restarts"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return tuple(map(Stage, (TRUST,) if request.params.get("prepare") else STAGES))


def _is_prepared(view: ClusterView) -> bool:
    return TRUST in Rotation.model_validate(view.routines.get(NAME, {})).done


def _with_certificates(view: ClusterView) -> list[str]:
    catalogue = own_catalogue().extended(view.catalogue)
    deployed = sorted(view.services.keys() & {*catalogue.names()})
    return [name for name in deployed if catalogue.service(name).certificates]


KIND = RotateCa()
