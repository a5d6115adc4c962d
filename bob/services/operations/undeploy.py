"""`bob undeploy`: stop a service and delete its desired state."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from bob.clients.nomad.state import RUNNING
from bob.errors import UsageError
from bob.operations.kind import SafetyCheck
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.provision.agents import REGISTRY, REGISTRY_SERVICE
from bob.services.service_operation import ServiceOperation, deployed
from bob.services.specs import read_spec, write_spec
from bob.state.view import ClusterView
from bob.waiting import Deadline

DEPENDENTS = "dependents"
STOPPING_SECONDS = 300.0  # if Docker refuses a stop, Nomad retries after 5, 25 and 105 s


class Undeploy(ServiceOperation):
    """Removes a service. Its dependencies stay deployed."""

    name = "undeploy"

    def check(self, request: Request, view: ClusterView) -> None:
        """Reject storage and unknown services. A known service need not be deployed."""
        known = {*self.known(view).names(), *view.services}
        if request.target == "ceph" in view.storage and request.target not in known:
            raise UsageError(
                f"{request.target} holds data that would be lost",
                cure="Remove its hosts one by one (bob remove-node), or destroy the cluster: bob "
                "reset",
            )
        if request.target not in known:
            raise UsageError(f"there is no service {request.target!r}", cure=deployed(view))

    def done(self, request: Request, view: ClusterView) -> str:
        name = request.target
        if name in view.services or name in view.jobs or not view.nomad_known:
            return ""
        known = self.known(view).names()
        return f"{name} is not deployed" if name in known else ""

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        catalogue = self.known(view)
        known = set(catalogue.names())
        users = sorted(
            name
            for name, desired in view.services.items()
            if (name in known and request.target in catalogue.service(name).depends)
            or (request.target == REGISTRY_SERVICE and _pulls_from_it(desired))
        )
        if users:
            yield SafetyCheck(
                DEPENDENTS,
                f"{request.target} is needed by {', '.join(users)}",
                cure=f"Undeploy {', '.join(users)} first.",
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (StopJob(), ForgetService())


def _pulls_from_it(desired: Mapping[str, object]) -> bool:
    """Return whether a service needs the cluster's registry to start new instances."""
    return str(desired.get("image")).startswith(f"{REGISTRY}/")


class StopJob(Step[OperationContext]):
    """Stops the job. After an abort the reconciler restarts it, as the desired state remains."""

    name = "stop"
    title = "Stop every instance"
    timeout = STOPPING_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        job = context.nomad.jobs.get(context.target)
        if job is None:
            return DONE
        if not job["Stop"]:
            return needed("its job is registered")
        left = [a for a in context.nomad.state.allocations(context.target) if a.status == RUNNING]
        return needed(f"{len(left)} instances are still stopping") if left else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        if context.nomad.jobs.get(context.target):
            context.nomad.jobs.deregister(context.target)
        self.wait_until_done(context, deadline)


class ForgetService(Step[OperationContext]):
    """Deletes the desired state and the job; keeps configuration, secrets and catalogue entry."""

    name = "forget"
    title = "Delete the service's record"
    final = True

    def probe(self, context: OperationContext) -> Probe:
        if read_spec(context.consul, context.target):
            return needed("it is still desired")
        return needed("Nomad still has its job") if context.nomad.jobs.get(context.target) else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        write_spec(context.records, context.target, None)
        if context.nomad.jobs.get(context.target):
            context.nomad.jobs.deregister(context.target, purge=True)


KIND = Undeploy()
