"""Reconciles Nomad jobs with the desired state of their services.

- The job is missing or stopped: register it again.
- The instance count differs: register the desired count.
- Another version was registered: plan the desired job, and register it if it differs.
- The cluster has grown or shrunk: adjust the count, if the catalogue has a rule for it.
- Instances stay missing: only report it, since Nomad keeps trying to place them.
- An older release deployed the service: record its routes for the load balancers.

Services locked by an operation are skipped. Instances on a dead node are left to Nomad. This duty
never drains a node, because the replacements would wait for the dead node.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial

from bob.clients.nomad import JobState
from bob.errors import BobError
from bob.operations.duty import Action, Do, Memory, Say
from bob.operations.record import ConsulStore
from bob.operations.step import LeaderContext
from bob.services.catalogue import Catalogue, own_catalogue
from bob.services.configuration.store import settings_of
from bob.services.jobs import draft, is_current, marks_of, register
from bob.services.places import count_of, needs_places, placed, places_of
from bob.services.specs import RecordedSpec, change_spec, parse_spec, read_spec, remember_version
from bob.services.steps import catalogue_in
from bob.state.view import RECOVERY, ClusterView

RECONCILER = "reconciler"  # used in place of an operation id in a job's metadata
INTERVAL = 3.0
FIRST_DELAY, LONGEST_DELAY = 10.0, 300.0  # seconds between two repairs of one service
PATIENCE_SECONDS = 30.0  # a lost node's instances are rescheduled within 10 s


def repair(context: LeaderContext, catalogue: Catalogue, name: str) -> None:
    """Plan the desired job, and register it if it differs.

    State is read again, and nothing is done if an operation has locked the service in the meantime.
    Raises `Refused` if the job changes concurrently; the next cycle handles what remains.
    """
    spec = read_spec(context.consul, name)
    if spec is None or is_held(context, name):
        return
    marks = marks_of(RECONCILER, context.leader.leadership().epoch)
    settings = settings_of(context.consul, name, spec.generation)
    known = catalogue_in(context, catalogue)
    made = draft(context.nomad, known, name, spec.spec, marks, settings)
    if is_held(context, name) or read_spec(context.consul, name) != spec:
        return  # the plan would undo a concurrent operation's change
    if made.plan.changes:
        version = register(context.nomad, made)
    else:
        job = context.nomad.jobs.get(name)
        version = job["Version"] if job else None
    remember_version(context.records, name, version)


def follow(context: LeaderContext, catalogue: Catalogue, name: str) -> None:
    """Adapt a service's desired count and nodes to the current cluster, and update its job.

    Data moves permanently, so a rollback to the previous version also uses the new nodes.
    """
    spec = read_spec(context.consul, name)
    if spec is None or is_held(context, name):
        return
    known = catalogue_in(context, catalogue)
    service = known.service(name)
    places = places_of(context.view())
    count = count_of(service, places, spec, current=is_current(known, name, spec))
    grown = spec.model_copy(update={"count": count})
    nodes = placed(service, grown.spec, places, spec).nodes
    before = spec.before
    if before and before.nodes == spec.nodes:
        before = before.model_copy(update={"nodes": nodes})
    # Without a job version, the next cycle repeats the registration if it fails now.
    grown = grown.model_copy(update={"nodes": nodes, "before": before, "job_version": None})
    change_spec(context.records, name, lambda now: grown if now == spec else now)
    repair(context, catalogue, name)


def note_routes(context: LeaderContext, name: str, routes: tuple[str, ...]) -> None:
    """Record `Service.routes` in the service's desired state."""
    change_spec(context.records, name, lambda now: now.model_copy(update={"routes": routes}))


def is_held(context: LeaderContext, name: str) -> bool:
    """Return whether an operation has locked the service."""
    return ConsulStore(context.consul).active(f"service/{name}") is not None


class ServiceKeeper:
    """The service reconciler. `memory` holds backoff state and when instances went missing."""

    name = "services"
    interval = INTERVAL

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if not view.nomad_known or "cluster" in view.held:
            return ()
        for name in [name for name in memory if name not in view.services]:
            del memory[name]
        stopped = view.routines.get(RECOVERY, {}).get("stopped", ())
        return tuple(
            action
            for name, document in sorted(view.services.items())
            if f"service/{name}" not in view.held and name not in stopped
            for action in self._judge(view, name, document, now, memory)
        )

    def _judge(
        self,
        view: ClusterView,
        name: str,
        document: Mapping[str, object],
        now: float,
        memory: Memory,
    ) -> tuple[Action, ...]:
        """Decide one service's actions, reporting errors so that they do not block the others."""
        try:
            return tuple(self._service(view, name, parse_spec(document), now, memory))
        except BobError as error:
            return (Say(f"{name}: {error}"),)

    def _service(
        self, view: ClusterView, name: str, spec: RecordedSpec, now: float, memory: Memory
    ) -> Iterator[Action]:
        job = view.jobs.get(name)
        catalogue = self._catalogue.extended(view.catalogue)
        reason, cure = difference(spec, job), repair
        if not reason and name in catalogue.names() and needs_places(catalogue.service(name)):
            reason, cure = grown(catalogue, name, spec, view), follow
        if not reason:
            memory.get(name, {}).pop("again", None)
            yield from _missing(name, job, now, memory)
            routes = catalogue.service(name).routes if name in catalogue.names() else ()
            if routes and not spec.routes:
                act = partial(note_routes, name=name, routes=routes)
                yield Do(f"{name}: record its routes", act)
            return
        if name not in catalogue.names():
            yield Say(f"{name}: {reason}, and this version of Bob does not know it")
            return
        noted = memory.setdefault(name, {})
        again, delay = noted.get("again", (now, FIRST_DELAY))
        if now < again:
            yield Say(f"{name}: {reason}; retrying in {again - now:.0f} s")
            return
        noted["again"] = (now + delay, min(2 * delay, LONGEST_DELAY))
        title = f"{name}: {reason}, so it is registered again"
        lost = job is None or job.stopped
        yield Do(title, partial(cure, catalogue=self._catalogue, name=name), notify=lost)


def difference(spec: RecordedSpec, job: JobState | None) -> str:
    """Describe how a job differs from its desired state, or return ""."""
    if job is None:
        return "its job is gone"
    if job.stopped:
        return "its job was stopped"
    if job.desired != spec.count:
        return f"{job.desired} instances are registered, {spec.count} are desired"
    if job.version != spec.job_version:
        return "its job was changed"
    return ""


def grown(catalogue: Catalogue, name: str, spec: RecordedSpec, view: ClusterView) -> str:
    """Describe the cluster change that calls for another count or other nodes, or return ""."""
    service, places = catalogue.service(name), places_of(view)
    count = count_of(service, places, spec)
    if count > spec.count and service.stays and not is_current(catalogue, name, spec):
        count = count_of(service, places, spec, current=False)
    if count != spec.count:
        return f"{spec.count} instances; the cluster's size now calls for {count}"
    nodes = placed(service, spec.spec, places, spec).nodes
    if nodes == spec.nodes:
        return ""
    if service.colocation:
        return f"{', '.join(service.colocation)} is now on {', '.join(nodes)}"
    return f"some of {', '.join(spec.nodes)} have left"


def _missing(name: str, job: JobState | None, now: float, memory: Memory) -> Iterator[Say]:
    running = sum(a.running for a in job.allocations) if job else 0
    desired = job.desired if job else 0
    noted = memory.setdefault(name, {})
    if running >= desired:
        noted.pop("short", None)
        return
    since = noted.setdefault("short", now)
    if now - since >= PATIENCE_SECONDS:
        yield Say(
            f"{name}: only {running} of {desired} instances have been running for "
            f"{now - since:.0f} s"
        )


DUTY = ServiceKeeper(own_catalogue())
