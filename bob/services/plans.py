"""Previews what deploying services would change in Nomad, without contacting the hosts."""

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

AT_ONCE = 4  # parallel plans; each mostly waits on a few requests
UNKNOWN_TAG = "unknown"  # placeholder for an image not chosen yet; irrelevant to the plan


@dataclass(frozen=True)
class ServicePlan:
    """A service's planned job changes and placement failures, or the `error` from planning.

    `memory` is the MB reserved for all its instances. `sized` holds the values that the parameters
    sized by the hosts would have.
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
    """Plan each named service as it would be deployed now, excluding its dependencies.

    Desired states come from `view` and are not read again.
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
    # Do the pure computation first, since threads would duplicate it.
    everything = [wanted(name) for name in names]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        return tuple(pool.map(planned, names, everything))


def reserved(job: Job) -> int:
    """Return the MB reserved by all instances. Prestart tasks share the other tasks' memory."""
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
    """Return the desired state that a deployment would record for a service."""
    images = {
        s.name: f"{s.image or s.pull}:{UNKNOWN_TAG}"
        for s in catalogue.in_order(name)
        if (s.image or s.pull) and not (s.name in specs and specs[s.name].image)
    }
    newest = {name: generations.get(name, 0)}
    return wanted_services(
        catalogue, [name], images, specs, places, newest, release=release, size=size
    )[name]
