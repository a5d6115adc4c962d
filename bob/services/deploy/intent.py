"""Plans what a deployment would change on the hosts and in Nomad, and prepares hosts for it.

A host needs a service's packages and images before it can run it. Only `prepare` changes anything.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cache

from bob.clients.consul import Consul
from bob.clients.nomad import Nomad, Plan
from bob.clients.nomad.jobs import Job
from bob.clients.ssh import Fleet, Host, quote
from bob.errors import BobError, PreflightRefused, Temporary
from bob.provision.host.packages import install
from bob.services.catalogue import Catalogue, Image, Package, Service, build_image
from bob.services.configuration.store import newest_number, settings_of
from bob.services.job_diff import cure_for, describe, unplaced
from bob.services.jobs import draft, needs_full_restart
from bob.services.places import Places, places_of, refuse_without_storage, wanted_services
from bob.services.sizing import HostSize, host_size
from bob.services.specs import ServiceSpec, read_spec
from bob.services.tls.switch import refuse_old_templates
from bob.state.cluster_records import ClusterRecords, sense
from inventory import NetworkName

LOAD_SECONDS = 60.0


@dataclass(frozen=True)
class Item:
    """One service's desired state, job and Nomad plan."""

    service: Service
    wanted: ServiceSpec
    job: Job
    plan: Plan


@dataclass(frozen=True)
class Intent:
    """A deployment plan: the services in order, what each host lacks, and unreachable hosts.

    `images` maps each service to the name of its image.
    """

    items: tuple[Item, ...]
    lacks: Mapping[str, Lack]
    silent: Mapping[str, BobError]
    images: Mapping[str, str]
    size: HostSize | None = None

    def lines(self, of_job: Callable[[Plan], Iterable[str]] = describe) -> tuple[str, ...]:
        """Describe the changes, one per line; empty if there is nothing to do."""
        hosts = (line for name, lack in sorted(self.lacks.items()) for line in lack.lines(name))
        jobs = (f"{item.service.name}: {line}" for item in self.items for line in of_job(item.plan))
        return (*hosts, *jobs)

    def full_restarts(self) -> list[str]:
        """List the services that cannot be updated one instance at a time."""
        return [item.service.name for item in self.items if needs_full_restart(item.plan)]


def intend(
    catalogue: Catalogue,
    asked: tuple[str, ...],
    nomad: Nomad,
    consul: Consul,
    fleet: Fleet,
    pulled: Mapping[str, str] | None = None,
    *,
    with_storage: bool = False,
    release: str = "",
    single: Sequence[str] = (),
) -> Intent:
    """Survey the hosts, and have Nomad plan these services and their dependencies.

    `pulled` maps services to the images that hosts pull. `with_storage` means that the same
    operation deploys Ceph. `single` is as for `wanted_services`. An unreachable host is skipped and
    catches up at the next deployment.

    Raises `PreflightRefused` if Nomad cannot place an instance, no host is reachable, or required
    storage is missing.
    """
    services = catalogue.in_order(*asked)
    refuse_old_templates(consul, services)
    lacks, silent, images = look_at_hosts(catalogue, services, fleet)
    names = {service: image.name for service, image in images.items()} | dict(pulled or {})
    known = {s.name: spec for s in services if (spec := read_spec(consul, s.name))}
    newest = {service.name: newest_number(consul, service.name) for service in services}

    @cache
    def places() -> Places:
        found = places_of(sense({NetworkName.MGMT: consul}, nomad))
        return replace(found, storage=found.storage or with_storage)

    refuse_without_storage(services, places)
    size = host_size(ClusterRecords(consul).cluster, nomad, services)
    wanted = wanted_services(
        catalogue, asked, names, known, places, newest, release=release, size=size, single=single
    )
    items = tuple(_item(catalogue, s, wanted[s.name], nomad, consul) for s in services)
    if not any(lack.packages for lack in lacks.values()):
        # Placement cannot be judged earlier: Nomad rules out hosts that still lack a program.
        refuse_unplaced(items)
    return Intent(items, lacks, silent, names, size)


def refuse_unplaced(items: tuple[Item, ...]) -> None:
    """Raise `PreflightRefused` with Nomad's reasons if any instance cannot be placed."""
    reasons = [f"{item.service.name}: {reason}" for item in items for reason in unplaced(item.plan)]
    if reasons:
        raise PreflightRefused(
            "the cluster cannot place it; no job was changed:\n  " + "\n  ".join(reasons),
            cure=cure_for(reasons),
        )


def look_at_hosts(
    catalogue: Catalogue, services: Sequence[Service], fleet: Fleet
) -> tuple[dict[str, Lack], dict[str, BobError], dict[str, Image]]:
    """Return what each host lacks, the unreachable hosts, and the images to load over SSH."""
    images = {
        s.name: build_image(s.image, catalogue.files(s.name, "image")) for s in services if s.image
    }
    packages = tuple(dict.fromkeys(p for service in services for p in service.packages))
    found, errors = fleet.attempt(lambda host: look(host, packages, images.values()))
    for error in errors.values():
        if not isinstance(error, Temporary):
            raise error
    if not found:
        raise PreflightRefused(
            "no host is reachable by SSH:\n  " + "\n  ".join(map(str, errors.values())),
            cure="Check that the workstation can reach the mgmt network.",
        )
    return {name: lack for name, lack in found.items() if lack}, errors, images


def _item(
    catalogue: Catalogue, service: Service, wanted: ServiceSpec, nomad: Nomad, consul: Consul
) -> Item:
    settings = settings_of(consul, service.name, wanted.generation)
    made = draft(nomad, catalogue, service.name, wanted, settings=settings)
    return Item(service, wanted, made.job, made.plan)


@dataclass(frozen=True)
class Lack:
    """The packages and images that a host is missing."""

    packages: tuple[Package, ...]
    images: tuple[Image, ...]

    def __bool__(self) -> bool:
        return bool(self.packages or self.images)

    def lines(self, host: str) -> list[str]:
        """Describe the planned changes to this host."""
        return [f"{host}: install {package.name}" for package in self.packages] + [
            f"{host}: load image {image.name}" for image in self.images
        ]


def look(host: Host, packages: Iterable[Package], images: Iterable[Image]) -> Lack:
    """Find the packages and images that a host lacks, in one round trip."""
    packages, images = tuple(packages), tuple(images)
    script = [
        f"{'test -e' if package.program.startswith('/') else 'command -v'} "
        f"{quote(package.program)} >/dev/null || echo {quote(package.name)}"
        for package in packages
    ] + [
        f"docker image inspect {quote(image.name)} >/dev/null 2>&1 || echo {quote(image.name)}"
        for image in images
    ]
    missing = set(host.run("\n".join(script) or ":").stdout.split())
    return Lack(
        tuple(package for package in packages if package.name in missing),
        tuple(image for image in images if image.name in missing),
    )


def prepare(host: Host, lack: Lack, say: Callable[[str], None] = lambda _: None) -> None:
    """Install a host's missing packages, which may include Docker, then load its images.

    `say` receives progress messages while waiting.
    """
    if lack.packages:
        if masked := " ".join(quote(package.mask) for package in lack.packages if package.mask):
            host.run(f"systemctl mask {masked}")
        install(host, (package.name for package in lack.packages), say)
        units = " ".join(quote(package.disable) for package in lack.packages if package.disable)
        if units:
            host.run(f"systemctl disable --now {units}")
    for image in lack.images:
        host.feed("docker load -q", [image.archive], timeout=LOAD_SECONDS)
