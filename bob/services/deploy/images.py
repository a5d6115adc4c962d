"""Where the image of a service comes from: the first place of these that has one.

1. what the operator names (--image)
2. the registry that the inventory names, or --registry
3. the cluster's own registry, unless the recipe asks for packages by now that its image lacks
4. what the service runs already
5. the cache of this machine: it is sent to the cluster's registry
6. Debian's packages: this machine builds it if it has all that lies below it, and sends it there
7. the same by a host of the cluster
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Protocol

from bob import releases
from bob.clients.consul import Consul
from bob.errors import Temporary, UsageError
from bob.paths import read_private
from bob.provision.agents import REGISTRY, REGISTRY_PUSH_PORT, REGISTRY_SERVICE
from bob.provision.certificates import KeyPair, LeafRequest, load_or_issue
from bob.services.catalogue import Service
from bob.services.specs import ServiceSpec
from bob.state.cluster_records import ClusterRecords
from bob.waiting import Deadline, sleep

if TYPE_CHECKING:
    from bob.images.registry import Registry, Trust
    from bob.state.operator_context import Context

NAMESPACE = "bob"  # first part of the names in a registry that Bob's own images were sent to
COPY_SECONDS = 600.0  # an image of 100 MB is everywhere after some seconds
LOOK_SECONDS = 0.5


class Images(Protocol):
    """What is asked of a registry."""

    @property
    def name(self) -> str:
        """As hosts call it: "10.101.0.254:5000"."""

    def tags(self, repository: str) -> list[str]:
        """The tags of a repository; none when it does not exist."""

    def digest(self, repository: str, tag: str) -> str | None:
        """What a tag means now."""

    def packages(self, repository: str, digest: str) -> frozenset[str]:
        """What an image tells of itself."""


@dataclass(frozen=True)
class Found:
    """The images of services, by service: names that hosts can pull, and names of recipes of those
    that are in this machine's cache, but for one layer, or still to be built."""

    release: str = field(default="", compare=False)
    ready: dict[str, str] = field(default_factory=dict)
    here: dict[str, str] = field(default_factory=dict)
    nearly: dict[str, str] = field(default_factory=dict)
    missing: dict[str, str] = field(default_factory=dict)


def find(
    services: Iterable[Service],
    known: Mapping[str, ServiceSpec],
    given: Mapping[str, str],
    named: Images | None,
    own: Callable[[], Images | None],
    recipes: Collection[str] = (),
    built: Callable[[str], bool] = lambda name: False,
    packages: Callable[[str], Collection[str]] = lambda name: (),
    nearly: Callable[[str], bool] = lambda name: False,
    release: str = releases.UNRECORDED,
) -> Found:
    """See the module. `named` and `own` are the registries of 2 and 3.

    `recipes` can be built, each with its `packages`; those of which `built` says so are in the
    cache, and of others `nearly` says that only their last layer is missing. Raises `UsageError`
    with all services for which there is no image and no recipe, or for an outdated one in `named`.
    """
    found, unknown = Found(release), []
    for service in services:
        if service.pull is None:
            continue
        before = known[service.name].image if service.name in known else None
        if before and is_own(before) and known[service.name].openstack != release:
            before = None
        repository = f"{NAMESPACE}/{service.pull}"
        image = given.get(service.name)
        if named and not image and (image := newest(named, repository, release)):
            _refuse_outdated(named, image, service, release)
        # What an operator has chosen once stays, until there is something newer where it is from.
        if not image and (before is None or before.startswith(f"{REGISTRY}/")):
            place = own()
            image = newest(place, repository, release) if place else None
            wanted = packages(service.pull) if service.pull in recipes else ()
            if place and image and lacks(place, image, wanted):
                image = before = None
        if image := image or before:
            found.ready[service.name] = image
        elif service.pull not in recipes:
            unknown.append(f"{service.name} ({service.pull})")
        elif built(service.pull):
            found.here[service.name] = service.pull
        else:
            (found.nearly if nearly(service.pull) else found.missing)[service.name] = service.pull
    if unknown:
        where = f"the registry {named.name} has" if named else "there is"
        raise UsageError(
            f"{where} no image for {', '.join(unknown)}, and Bob has no recipe",
            cure="Push them to a registry and pass --registry, or give each image with --image "
            "SERVICE=REFERENCE.",
        )
    return found


def _refuse_outdated(registry: Images, image: str, service: Service, release: str) -> None:
    """Raise `UsageError` if an older Bob built the image without a package that is needed now."""
    has = _packages(registry, image) if service.pull_needs else frozenset()
    if has and (missing := sorted({*service.pull_needs} - has)):
        words = f"--release {release} {service.pull}"
        raise UsageError(
            f"the image of {service.name} in the registry {registry.name} lacks "
            f"{', '.join(missing)}: an older Bob built it",
            cure=f"Rebuild it: bob images build {words}; bob images push {words} "
            "--registry REGISTRY",
        )


def parse_images(texts: Iterable[str]) -> dict[str, str]:
    """Options like "redis=registry.example.net/redis:7". Raises `UsageError`."""
    found = {}
    for text in texts:
        service, equals, image = text.partition("=")
        if not equals or not service or not image or image.split() != [image]:
            raise UsageError(
                f"--image {text!r} has no image reference", cure="Use SERVICE=REGISTRY/NAME:TAG."
            )
        found[service] = image
    return found


def newest(registry: Images, repository: str, release: str) -> str | None:
    """By digest: a tag may mean another image when an instance starts elsewhere later."""
    others = {each.debian for each in releases.known().values()} - {releases.named(release).debian}
    tags = [tag for tag in registry.tags(repository) if tag not in others]
    if not tags:
        return None
    digest = registry.digest(repository, max(tags))
    return f"{registry.name}/{repository}@{digest}" if digest else None


def lacks(registry: Images, image: str, packages: Collection[str]) -> bool:
    """An older Bob has made the image: its recipe asks for more packages by now."""
    return bool(packages) and not _packages(registry, image).issuperset(packages)


def _packages(registry: Images, image: str) -> frozenset[str]:
    return registry.packages(*image.removeprefix(f"{registry.name}/").split("@"))


def is_own(image: str) -> bool:
    """Whether hosts pull it by digest from the cluster's registry."""
    return image.startswith(f"{REGISTRY}/") and "@" in image


def is_lost(registry: Images, image: str) -> bool:
    """Whether the cluster's registry lacks an image that `is_own`."""
    return registry.digest(*image.removeprefix(f"{REGISTRY}/").split("@")) is None


def trust_of_operator(context: Context) -> Trust:
    """What this machine shows to the cluster's registry, in the cluster's folder."""
    from bob.images.registry import Trust

    kept = context.nomad_ca_file
    certificate, key = (read_private(kept.with_stem(kept.stem + end)) for end in ("", "-key"))
    if certificate and key:
        authority = KeyPair(certificate, key)
    else:  # a machine that has not made the cluster may have the certificate alone
        authority = ClusterRecords(context.management()).authorities().nomad
    folder, name = context.folder / "pki" / "operator", "registry"
    load_or_issue(folder, name, authority, LeafRequest(("operator",)), datetime.now(UTC))
    return Trust(context.nomad_ca_file, folder / f"{name}.pem", folder / f"{name}-key.pem")


def instances(consul: Consul, trust: Trust) -> list[Registry]:
    """The cluster's own registry, once for each node that has it and is healthy."""
    from bob.images.registry import Registry

    return [
        Registry(f"https://{each.address}:{REGISTRY_PUSH_PORT}", REGISTRY, trust)
        for each in consul.catalog.service(REGISTRY_SERVICE)
        if each.passing
    ]


def own_registry(consul: Consul, trust: Trust) -> Registry | None:
    """The first instance that answers; None while there is none."""
    for registry in instances(consul, trust):
        try:
            registry.check()
        except Temporary:  # its host has just been lost: the next one has the same
            continue
        return registry
    return None


def await_copies(
    consul: Consul, trust: Trust, references: Iterable[str], deadline: Deadline
) -> None:
    """Until every healthy instance has these images, so that the loss of one loses none."""
    wanted = tuple(references)

    def copied() -> bool:
        return not any(
            is_lost(registry, image) for registry in instances(consul, trust) for image in wanted
        )

    _await_sync(copied, deadline)


def await_tags(
    consul: Consul, trust: Trust, recipes: Collection[str], release: str, deadline: Deadline
) -> None:
    """Wait until all healthy instances agree on the newest image of each recipe.

    A push reaches one instance. Until the others have copied it, they show an older image or none.
    """

    def agreed() -> bool:
        healthy = instances(consul, trust)
        return all(
            len({newest(each, f"{NAMESPACE}/{name}", release) for each in healthy}) == 1
            for name in recipes
        )

    _await_sync(agreed, deadline)


def _await_sync(synced: Callable[[], bool], deadline: Deadline) -> None:
    def everywhere() -> bool:
        try:
            return synced()
        except Temporary:
            return False

    while not everywhere():
        if deadline.passed():
            raise Temporary(
                "the registry instances are not in sync yet",
                cure=f"See why: bob service logs {REGISTRY_SERVICE}",
            )
        sleep(LOOK_SECONDS, deadline.clock)
