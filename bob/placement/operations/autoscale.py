"""The robot's change of a service's instance count, within the range of `bob scale`."""

from __future__ import annotations

from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.services.service_operation import ServiceOperation
from bob.services.specs import RecordedSpec, ServiceSpec, change_spec
from bob.waiting import Deadline


class AllowAllHosts(Once):
    """Lifts the exclusion of saturated hosts, which must not hinder a later failover."""

    name = "allow"
    title = "Allow all hosts again"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        lifted = {"excluded": (), "job_version": None}  # the reconciler then updates the job
        change_spec(context.records, context.target, lambda spec: spec.model_copy(update=lifted))


class Autoscale(ServiceOperation):
    """Scales a service to `count`, and starts no instance on the `excluded` hosts."""

    name = "autoscale"
    rolls_back = True

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (*super().steps(request), *[AllowAllHosts()] * bool(request.params["excluded"]))

    def change(self, context: OperationContext, known: RecordedSpec) -> ServiceSpec:
        """Return the new desired state, or the old one if an operator has changed the range."""
        count, excluded = context.request.params["count"], context.request.params["excluded"]
        if not known.bounds or not known.bounds[0] <= count <= known.bounds[1]:
            return known.spec
        return known.spec.model_copy(update={"count": count, "excluded": tuple(excluded)})


KIND = Autoscale()
