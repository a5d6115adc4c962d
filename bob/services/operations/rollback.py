"""`bob service rollback`: the version of a service that was desired before."""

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
    """Image, configuration, count and job as before; once more, and it is as it was."""

    name = "rollback"

    def check(self, request: Request, view: ClusterView) -> None:
        """Another version has to be known."""
        super().check(request, view)
        if not revertible(parse_spec(view.services[request.target])):
            raise UsageError(
                f"{request.target} has no previous version",
                cure=f"See its operations: bob op ls. Deploy it: bob deploy {request.target}",
            )

    def first(self, request: Request) -> tuple[Step[OperationContext], ...]:
        """The job itself comes from Nomad."""
        return (BringBack(),)

    def change(self, context: OperationContext, known: RecordedSpec) -> ServiceSpec:
        """What was desired before."""
        return known.before or known.spec


class BringBack(Step[OperationContext]):
    """The job may be one that this Bob's catalogue no longer makes, so Nomad's memory is used."""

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
