"""What a deployment of services would change in Nomad, without one: no host is asked."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cache

from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.nomad.jobs import Job
from bob.errors import BobError
from bob.services.catalogue import Catalogue
from bob.services.configuration.store import settings_of
from bob.services.job_diff import describe, unplaced
from bob.services.jobs import draft
from bob.services.places import Places, places_of, wanted_services
from bob.services.sizing import HostSize
from bob.services.specs import RecordedSpec, ServiceSpec, parse_spec
from bob.state.view import ClusterView

AT_ONCE = 4  # each plan is some requests, and waits for the answers
UNKNOWN_TAG = "unknown"  # of an image that nobody named yet: it does not matter for the plan


@dataclass(frozen=True)
class ServicePlan:
    """`changes` of the job, and why instances have no place; `error`: it cannot be planned.

    `memory`: MB that hosts keep free for all its instances together. `sized`: the parameters whose
    defaults follow the size of the hosts, with the values that they would have.
    """

    service: str
    changes: tuple[str, ...] = ()
    unplaced: tuple[str, ...] = ()
    memory: int = 0
    error: str = ""
    sized: Mapping[str, int] = field(default_factory=dict)


def plan_services(
    nomad: Nomad,
    consul: Consul,
    catalogue: Catalogue,
    names: Iterable[str],
    view: ClusterView,
    size: HostSize | None = None,
    release: str = "",
) -> tuple[ServicePlan, ...]:
    """The plan of each service as it would be deployed now, not of what it depends on.

    Desired states are those of the view: what it shows is not asked for again.
    """
    specs = {name: parse_spec(document) for name, document in view.services.items()}
    places = cache(lambda: places_of(view))

    def wanted(name: str) -> ServiceSpec | BobError:
        try:
            return _wanted(catalogue, name, specs, view.generations, places, release, size)
        except BobError as error:
            return error

    def planned(name: str, found: ServiceSpec | BobError) -> ServicePlan:
        try:
            if isinstance(found, BobError):
                raise found
            settings = settings_of(consul, name, found.generation)
            made = draft(nomad, catalogue, name, found, settings=settings)
        except BobError as error:
            return ServicePlan(name, error=error.message)
        parameters = catalogue.service(name).with_defaults(found.defaults).parameters
        sized = {
            key: int(settings.values.get(key) or each.default or 0)
            for key, each in parameters.items()
            if each.sized
        }
        changes = describe(made.plan)
        return ServicePlan(name, changes, unplaced(made.plan), reserved(made.job), sized=sized)

    names = tuple(names)
    # First what only computes: threads would do it side by side, each for itself.
    everything = [wanted(name) for name in names]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        return tuple(pool.map(planned, names, everything))


def reserved(job: Job) -> int:
    """MB of memory for all instances. A task that ends before the others start shares theirs."""
    total = 0
    for group in job["TaskGroups"]:
        first = rest = 0
        for task in group["Tasks"]:
            lifecycle, memory = task.get("Lifecycle") or {}, task["Resources"]["MemoryMB"]
            if lifecycle.get("Hook") == "prestart" and not lifecycle["Sidecar"]:
                first += memory
            else:
                rest += memory
        total += group["Count"] * max(first, rest)
    return total


def _wanted(
    catalogue: Catalogue,
    name: str,
    specs: Mapping[str, RecordedSpec],
    generations: Mapping[str, int],
    places: Callable[[], Places],
    release: str,
    size: HostSize | None,
) -> ServiceSpec:
    """What a deployment would ask of a service."""
    images = {
        s.name: f"{s.image or s.pull}:{UNKNOWN_TAG}"
        for s in catalogue.in_order(name)
        if (s.image or s.pull) and not (s.name in specs and specs[s.name].image)
    }
    newest = {name: generations.get(name, 0)}
    return wanted_services(
        catalogue, [name], images, specs, places, newest, release=release, size=size
    )[name]
