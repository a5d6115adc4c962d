"""`bob service rollback`: return a service to its previous version."""

from __future__ import annotations

from bob.errors import UsageError
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.jobs import register_as_planned
from bob.services.service_operation import ServiceOperation
from bob.services.specs import RecordedSpec, ServiceSpec, parse_spec, read_spec
from bob.services.steps import known_version, revertible
from bob.state.view import ClusterView
from bob.waiting import Deadline


class Rollback(ServiceOperation):
    """Restores the previous image, configuration, count and job. A second rollback undoes it."""

    name = "rollback"

    def check(self, request: Request, view: ClusterView) -> None:
        """Require a previous version."""
        super().check(request, view)
        if not revertible(parse_spec(view.services[request.target])):
            raise UsageError(
                f"{request.target} has no previous version",
                cure=f"See its operations: bob op ls. Deploy it: bob deploy {request.target}",
            )

    def first(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """Restore the job from Nomad's version history."""
        return (BringBack(),)

    def change(self, context: OperationContext, known: RecordedSpec) -> ServiceSpec:
        """Return the previous desired state."""
        return known.before or known.spec


class BringBack(Step[OperationContext]):
    """Registers the previous job from Nomad's history; the catalogue may no longer produce it."""

    name = "version"
    title = "Register the previous version"

    def probe(self, context: OperationContext) -> Probe:
        spec = read_spec(context.consul, context.target)
        if spec is None or spec.operation == context.operation.id or spec.before_version is None:
            return DONE
        job = known_version(context.nomad, context.target, spec.before_version)
        plan = context.nomad.jobs.plan({**job, "Stop": False})
        return needed("another version is registered") if plan.changes else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        spec = read_spec(context.consul, context.target)
        if spec is None or spec.before_version is None:
            return
        job = known_version(context.nomad, context.target, spec.before_version)
        register_as_planned(context.nomad, job)


KIND = Rollback()
