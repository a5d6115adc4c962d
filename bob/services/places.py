"""Computes the desired state of services: instance counts and placement. Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from bob.clients.nomad import JobState, Node
from bob.errors import PreflightRefused
from bob.releases import UNRECORDED
from bob.services.catalogue import WITHOUT_STORAGE, Catalogue, CountRule, Service, instances
from bob.services.jobs import definition
from bob.services.sizing import HostSize, defaults_for
from bob.services.specs import RecordedSpec, ServiceSpec
from bob.state.view import LEAVING, MEMBER, ClusterView


def may_hold(view: ClusterView, driver: str | None = None) -> tuple[str, ...]:
    """List the nodes that can take an instance now, in inventory order.

    `driver` is the required task driver; None does not filter by driver.
    """
    return tuple(
        node.name
        for node in view.cluster.nodes
        if node.name in view.nodes
        and node.name in view.specs
        and view.specs[node.name].state == MEMBER
        and _open(view.nodes[node.name], driver)
    )


def instances_on(view: ClusterView, node: str) -> dict[str, int]:
    """Count a node's running instances of each reschedulable job, by job id."""
    if node not in view.nodes:
        return {}
    here = view.nodes[node].id
    found = {
        job.id: sum(a.running and a.node_id == here for a in job.allocations)
        for job in view.jobs.values()
        if job.type in ("service", "batch") and not job.stopped
    }
    return {name: count for name, count in found.items() if count}


def instances_elsewhere(view: ClusterView, job: JobState, node: str) -> int:
    """Count a job's running instances on ready nodes other than `node`."""
    ready = {each.id for each in view.nodes.values() if each.ready and each.name != node}
    return sum(a.running and a.node_id in ready for a in job.allocations)


def short(view: ClusterView, jobs: Collection[str]) -> tuple[str, ...]:
    """Describe those of `jobs` that run fewer instances than are desired and would fit."""
    room = len(may_hold(view))
    return tuple(
        f"{name} has {running} of {view.jobs[name].desired} instances"
        for name in sorted(jobs)
        if name in view.jobs
        and not view.jobs[name].stopped
        and (running := sum(a.running for a in view.jobs[name].allocations))
        < min(view.jobs[name].desired, room)
    )


def _open(node: Node, driver: str | None) -> bool:
    works = driver is None or not node.drivers or driver in node.drivers
    return node.ready and node.eligible and not node.draining and works


@dataclass(frozen=True)
class Places:
    """The facts about a cluster's nodes that placement depends on.

    - `zones`: the zone of every node that is not leaving; a node that is down still has its data
    - `members`: the nodes that count towards the cluster size
    - `open`: the task drivers of each node that can take an instance now
    - `running`: the nodes of each service
    - `storage`: whether cluster storage is ready
    - `undrained`: the ready nodes that are eligible or still draining, whatever their mark
    """

    zones: Mapping[str, str]
    members: frozenset[str]
    open: Mapping[str, frozenset[str]]
    running: Mapping[str, frozenset[str]]
    storage: bool = False
    undrained: frozenset[str] = frozenset()


def places_of(view: ClusterView) -> Places:
    """Derive `Places` from a view. A pinned service counts on all its nodes, even if down."""
    names = {node.id: name for name, node in view.nodes.items()}
    running = {
        job.id: frozenset(
            names[a.node_id] for a in job.allocations if a.running and a.node_id in names
        )
        for job in view.jobs.values()
    }
    for name, document in view.services.items():
        if nodes := ServiceSpec.model_validate(document).nodes:
            running[name] = frozenset(nodes)
    return Places(
        zones={name: spec.zone for name, spec in view.specs.items() if spec.state != LEAVING},
        members=frozenset(n for n, spec in view.specs.items() if spec.state == MEMBER),
        open={name: view.nodes[name].drivers for name in may_hold(view)},
        running=running,
        storage=any(found.get("ready") or found.get("primary") for found in view.storage.values()),
        undrained=frozenset(
            name
            for name, node in view.nodes.items()
            if node.ready and (node.eligible or node.draining)
        ),
    )


def needs_places(service: Service) -> bool:
    """Return whether the service's count or placement depends on the cluster's nodes."""
    rule = isinstance(service.count, CountRule)
    return (
        rule
        or bool(service.stays)
        or bool((*service.colocation, *service.affinity, *service.anti_affinity))
    )


def count_of(
    service: Service, places: Places, before: ServiceSpec | None, *, current: bool = True
) -> int:
    """Return the desired instance count. An operator's or a fixed count is left unchanged.

    A service with local data never drops an instance because another node is in maintenance or has
    left, as the rest would lose quorum. Nor does it grow until it runs this catalogue's definition
    (`current`), since another release's job may not replicate its data.

    Other counts drop only after a marked node's drain has stopped its instance. Before that, Nomad
    would stop an instance of its own choice: on another node, or ahead of this one's handover.

    A colocated service grows only after its partner, since a new instance has no host until then.
    """
    if before and (before.scaled or isinstance(service.count, int)):
        return before.count
    per_node = isinstance(service.count, CountRule) and service.count.per_node is not None
    nodes = frozenset(_fit(service, places)) if per_node else places.members
    number = instances(service.count, len(nodes))
    if before and not service.stays:
        nodes |= places.undrained.intersection(places.running.get(service.name, ()))
        number = max(number, min(before.count, instances(service.count, len(nodes))))
    if before and service.colocation:
        number = min(number, max(before.count, len(_allowed(service, places))))
    if per_node:
        return number
    if service.maximum_pinned and _is_pinned(service, places, before):
        number = min(number, service.maximum_pinned)
    if service.stays and before:
        least = min(before.count, sum(node in places.zones for node in before.nodes))
        return max(number if current else min(number, before.count), least)
    return number


def placed(
    service: Service, wanted: ServiceSpec, places: Places, before: ServiceSpec | None
) -> ServiceSpec:
    """Return `wanted` with nodes assigned. Pinned nodes are kept, because they hold the data.

    A colocated service follows its partner, except while the partner is short of instances: it may
    just be replacing one.
    """
    near = before.near if before else _running(service.affinity, places)
    far = before.far if before else _running(service.anti_affinity, places)
    allowed = _allowed(service, places)
    nodes: tuple[str, ...] = ()
    if _is_pinned(service, places, before):
        kept = tuple(n for n in (before.nodes if before else ()) if n in places.zones)
        nodes = choose(wanted.count, kept, allowed, places.zones, near, far)
    elif service.colocation:
        enough = len(allowed) >= wanted.count
        nodes = tuple(sorted(allowed)) if enough or not before else before.nodes
    return wanted.model_copy(update={"nodes": nodes, "near": near, "far": far})


def _is_pinned(service: Service, places: Places, before: ServiceSpec | None) -> bool:
    """Return whether the service keeps its data on its nodes' local disks."""
    on_ceph = service.stays == WITHOUT_STORAGE and places.storage and not (before and before.nodes)
    return bool(service.stays) and not on_ceph


def choose(
    count: int,
    kept: tuple[str, ...],
    allowed: Iterable[str],
    zones: Mapping[str, str],
    near: Iterable[str] = (),
    far: Iterable[str] = (),
) -> tuple[str, ...]:
    """Extend `kept` to `count` nodes, ranked by least-used zone, not `far`, `near`, then name."""
    chosen, sought, avoided = list(kept), frozenset(near), frozenset(far)
    free = [name for name in allowed if name not in chosen]
    while len(chosen) < count and free:
        used = Counter(zones[name] for name in chosen if name in zones)
        best = min(free, key=lambda n: (used[zones[n]], n in avoided, n not in sought, n))
        free.remove(best)
        chosen.append(best)
    return tuple(chosen)


def _fit(service: Service, places: Places) -> list[str]:
    """List the open nodes that have the service's driver, or whose drivers are unknown."""
    return [n for n, drivers in places.open.items() if not drivers or service.driver in drivers]


def _allowed(service: Service, places: Places) -> list[str]:
    """List the nodes that fit the service, and run every service that it is colocated with."""
    return [
        name
        for name in _fit(service, places)
        if all(name in places.running.get(other, ()) for other in service.colocation)
    ]


def _running(services: Iterable[str], places: Places) -> tuple[str, ...]:
    return tuple(sorted({node for name in services for node in places.running.get(name, ())}))


NOWHERE = Places({}, frozenset(), {}, {})


def refuse_without_storage(services: Iterable[Service], places: Callable[[], Places]) -> None:
    """Raise `PreflightRefused` if a service needs cluster storage and there is none."""
    needy = [service.name for service in services if service.needs_storage]
    if needy and not places().storage:
        raise PreflightRefused(
            f"{', '.join(needy)} stores its data in Ceph, which is not deployed",
            cure="Deploy it first: bob deploy ceph",
        )


def wanted_services(
    catalogue: Catalogue,
    names: Iterable[str],
    images: Mapping[str, str],
    known: Mapping[str, RecordedSpec],
    places: Callable[[], Places] = lambda: NOWHERE,
    generations: Mapping[str, int] | None = None,
    *,
    release: str = "",
    size: HostSize | None = None,
    single: Collection[str] = (),
) -> dict[str, ServiceSpec]:
    """Compute the desired state of these services and their dependencies, dependencies first.

    A service not in `images` keeps its image. `places` is called only if a service needs it.
    `generations` holds each service's latest configuration, which a deployment adopts. Without
    `release` and `size`, a service keeps its release and defaults. A new service in `single` gets
    one instance, as if set with `bob scale`.
    """
    newest = generations or {}
    found: dict[str, ServiceSpec] = {}
    for service in catalogue.in_order(*names):
        before = known.get(service.name)
        image = None
        if service.image or service.pull:
            image = images.get(service.name) or (before.image if before else None)
        nodes = _with(places(), found) if needs_places(service) else NOWHERE
        runs = before.release if before else ""
        if service.pull and release and not (before and before.openstack == release):
            runs = release
        made = definition(catalogue, service.name, image, runs or UNRECORDED)
        defaults = before.defaults if before else {}
        current = before is not None and before.definition == made
        alone = before is None and service.name in single
        wanted = ServiceSpec(
            count=1 if alone else count_of(service, nodes, before, current=current),
            image=image,
            definition=made,
            scaled=before.scaled if before else alone,
            generation=newest.get(service.name, before.generation if before else 0),
            restarts=before.restarts if before else 0,
            bounds=before.bounds if before else None,
            routes=service.routes,
            tls=bool(service.certificates),
            release=runs,
            defaults=defaults_for(service, size) if size else defaults,
        )
        if needs_places(service):
            wanted = placed(service, wanted, nodes, before)
        found[service.name] = wanted
    return found


def _with(places: Places, wanted: Mapping[str, ServiceSpec]) -> Places:
    """Return `places` with this deployment's services counted on their assigned nodes."""
    coming = {name: frozenset(each.nodes) for name, each in wanted.items() if each.nodes}
    return replace(places, running={**places.running, **coming})
