"""`bob scale`: change a service's instance count."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from functools import cache

from bob.errors import PreflightRefused, UsageError
from bob.operations.kind import SafetyCheck
from bob.operations.record import Request
from bob.operations.step import OperationContext
from bob.services.catalogue import CountRule, Service, Settings, instances
from bob.services.jobs import is_current, job_text
from bob.services.places import NOWHERE, Places, count_of, may_hold, needs_places, placed, places_of
from bob.services.service_operation import ServiceOperation
from bob.services.specs import RecordedSpec, ServiceSpec, parse_spec
from bob.state.cluster_records import stored_catalogue
from bob.state.view import ClusterView

LAST_INSTANCE = "last-instance"
AUTO = "auto"
QUEUE_TAG = "haproxy-maxconn="


class Scale(ServiceOperation):
    """Scales a service to the parameter `count`: a number, or "auto" for the catalogue's rule.

    With `up_to`, the robot autoscales it between the two.
    """

    name = "scale"

    def check(self, request: Request, view: ClusterView) -> None:
        count, name = request.params.get("count"), request.target
        if count != AUTO and (not isinstance(count, int) or count < 0):
            raise UsageError(f"{count!r} is not a number of instances", cure="Use 1, 2, 3, …")
        super().check(request, view)
        service = self.known(view).service(name)
        if request.params.get("up_to"):
            self._check_range(request, view)
        if not isinstance(count, int):
            return
        if isinstance(service.count, CountRule) and service.count.per_node:
            raise UsageError(
                f"{name} runs on every node", cure="Its instance count follows the number of nodes."
            )
        if 0 < count < service.minimum:
            raise UsageError(
                f"{name} needs at least {service.minimum} instances, but {count} were requested",
                cure=f"Scale it to {service.minimum} or more, or stop it: bob undeploy {name}",
            )
        if service.majority and count:
            _keep_majority(service, count, view)
        known = parse_spec(view.services[name])
        maximum = (service.maximum_pinned if known.nodes else None) or service.maximum
        if maximum is not None and count > maximum:
            raise UsageError(
                f"{count} instances of {name} were requested, but it supports at most {maximum}",
                cure=f"Use at most {maximum}: bob scale {name} {maximum}",
            )
        if service.stays and count > known.count and not is_current(self.known(view), name, known):
            raise UsageError(
                f"{name} was deployed by another release of Bob and may not support more instances",
                cure=f"Redeploy it first: bob deploy {name}",
            )
        fit = may_hold(view, service.driver)
        if view.nomad_known and count > len(fit):
            raise PreflightRefused(
                f"{name} fits on {len(fit)} nodes ({', '.join(fit) or 'none'}), but {count} "
                "instances were requested; each needs its own node",
                cure=f"Add nodes, return nodes to service, or scale it to {len(fit)} or fewer.",
            )

    def _check_range(self, request: Request, view: ClusterView) -> None:
        name, least, most = request.target, request.params["count"], request.params["up_to"]
        if least == AUTO or not 0 < least < most:
            cure = f"Write it like: bob scale {name} 2 --up-to 4"
            raise UsageError(f"{least} to {most} is not a range of instances", cure=cure)
        spec = parse_spec(view.services[name]).spec
        job = job_text(self.known(view), name, spec, Settings())
        if spec.nodes or not re.search(f"{QUEUE_TAG}[0-9]", job):
            cure = "Autoscaling is for OpenStack's APIs, such as nova, neutron and keystone."
            raise UsageError(f"{name} is pinned, or its requests are not queued", cure=cure)
        if "monitoring" not in view.services:
            raise UsageError("autoscaling needs metrics", cure="Run: bob deploy monitoring")
        self.check(Request(self.name, name, {"count": most}), view)

    def done(self, request: Request, view: ClusterView) -> str:
        name = request.target
        spec, job = view.services.get(name), view.jobs.get(name)
        if spec is None or job is None or job.stopped:
            return ""
        known = parse_spec(spec)
        count = self._wanted(request, known, lambda: places_of(view), view.catalogue).count
        if known.scaled == (request.params.get("count") == AUTO) or known.bounds != _bounds(
            request
        ):
            return ""
        healthy = sum(a.running and a.healthy is not False for a in job.allocations)
        if known.count == job.desired == count and healthy == count:
            return f"{name} already has {count} instances"
        return ""

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if request.params.get("count") == 0:
            yield SafetyCheck(
                LAST_INSTANCE,
                f"with no instances, {request.target} is unavailable",
                cure=f"To remove the service, use: bob undeploy {request.target}.",
            )

    def change(self, context: OperationContext, known: RecordedSpec) -> ServiceSpec:
        """Return the desired state with the new count."""
        look = cache(lambda: places_of(context.view()))
        return self._wanted(context.request, known, look, stored_catalogue(context.consul))

    def _wanted(
        self,
        request: Request,
        known: RecordedSpec,
        look: Callable[[], Places],
        stored: Mapping[str, str],
    ) -> ServiceSpec:
        catalogue = self.catalogue.extended(stored)
        count = request.params["count"]
        known = known.model_copy(update={"bounds": _bounds(request)})
        if request.target not in catalogue.names():
            return known.spec.model_copy(update={"count": count, "scaled": True})
        service = catalogue.service(request.target)
        places = look() if needs_places(service) else NOWHERE
        if count == AUTO:
            free = known.spec.model_copy(update={"scaled": False})
            fixed = isinstance(service.count, int)
            number = service.count if fixed else count_of(service, places, None)
            wanted = free.model_copy(update={"count": number})
        else:
            wanted = known.spec.model_copy(update={"count": count, "scaled": True})
        return placed(service, wanted, places, known) if needs_places(service) else wanted


def _bounds(request: Request) -> tuple[int, int] | None:
    params = request.params
    return (params["count"], params["up_to"]) if params.get("up_to") else None


def _keep_majority(service: Service, count: int, view: ClusterView) -> None:
    """Raise `UsageError` if scaling would lose quorum, at once or when a host fails."""
    name, size = service.name, len(places_of(view).members)
    enough = instances(service.count, size)
    if count < enough:
        raise UsageError(
            f"{name} needs at least {enough} instances in a cluster of {size} nodes, but {count} "
            "were requested: with fewer, the loss of one host stops it",
            cure=f"Scale it to {enough} or more, or stop it: bob undeploy {name}",
        )
    known = view.services.get(name)
    running = parse_spec(known).count if known else 0
    if count < (left := service.least(running)):
        raise UsageError(
            f"{name} has {running} instances and loses its quorum with fewer than {left}, but "
            f"{count} were requested",
            cure=f"Scale down in steps: bob scale {name} {left}",
        )


KIND = Scale()
