"""Resolves each service's image from the first of these sources that has one.

1. The operator's `--image`.
2. The registry in the inventory, or `--registry`.
3. The cluster's registry, unless its image lacks packages that the recipe now lists.
4. The image that the service already runs.
5. The local cache; the image is pushed to the cluster's registry.
6. A local build and push, if all lower layers are cached.
7. A build and push on a cluster host.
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

NAMESPACE = "bob"  # repository prefix of Bob's images
COPY_SECONDS = 600.0  # a 100 MB image replicates within seconds
LOOK_SECONDS = 0.5


class Images(Protocol):
    """The registry queries needed to resolve images."""

    @property
    def name(self) -> str:
        """The registry's name in image references: "10.101.0.254:5000"."""

    def tags(self, repository: str) -> list[str]:
        """Return a repository's tags; empty if it does not exist."""

    def digest(self, repository: str, tag: str) -> str | None:
        """Resolve a tag to a digest."""

    def packages(self, repository: str, digest: str) -> frozenset[str]:
        """Return the Debian packages listed in an image's labels."""


@dataclass(frozen=True)
class Found:
    """The result of image resolution, keyed by service.

    `ready` holds references that hosts can pull. The others hold recipe names: `here` for locally
    cached images, `nearly` for those that lack only their top layer, and `missing` for the rest.
    """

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
    """Resolve the services' images in the order that the module docstring gives.

    `named` is the operator's registry and `own` returns the cluster's. `recipes` are the buildable
    images. For each, `packages` lists its packages, `built` says whether it is cached, and `nearly`
    whether only its top layer is missing.

    Raises `UsageError` listing the services with neither image nor recipe, or if an image in
    `named` is outdated.
    """
    found, unknown = Found(release), []
    for service in services:
        if service.pull is None:
            continue
        before = known[service.name].image if service.name in known else None
        if before and is_own(before) and known[service.name].openstack != release:
            before = None
        repository = f"{NAMESPACE}/{service.pull}"
        if service.pull in service.pull_variants and f"/{repository}@" not in (before or ""):
            before = None
        image = given.get(service.name)
        if named and not image and (image := newest(named, repository, release)):
            _refuse_outdated(named, image, service, release)
        # Never replace an image that the operator chose with one from the cluster's registry.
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
    """Parse `--image` values like "redis=registry.example.net/redis:7". Raises `UsageError`."""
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
    """Return a reference to the repository's newest image for a release, or None.

    The reference is by digest, because a tag may have moved by the time an instance is rescheduled.
    """
    others = {each.debian for each in releases.known().values()} - {releases.named(release).debian}
    tags = [tag for tag in registry.tags(repository) if tag not in others]
    if not tags:
        return None
    digest = registry.digest(repository, max(tags))
    return f"{registry.name}/{repository}@{digest}" if digest else None


def lacks(registry: Images, image: str, packages: Collection[str]) -> bool:
    """Return whether the image lacks any of `packages`, as one built by an older Bob may."""
    return bool(packages) and not _packages(registry, image).issuperset(packages)


def _packages(registry: Images, image: str) -> frozenset[str]:
    return registry.packages(*image.removeprefix(f"{registry.name}/").split("@"))


def is_own(image: str) -> bool:
    """Return whether `image` is a digest reference into the cluster's registry."""
    return image.startswith(f"{REGISTRY}/") and "@" in image


def is_lost(registry: Images, image: str) -> bool:
    """Return whether the cluster's registry lacks `image`, which must satisfy `is_own`."""
    return registry.digest(*image.removeprefix(f"{REGISTRY}/").split("@")) is None


def trust_of_operator(context: Context) -> Trust:
    """Load or issue the workstation's client certificate for the cluster's registry."""
    from bob.images.registry import Trust

    kept = context.nomad_ca_file
    certificate, key = (read_private(kept.with_stem(kept.stem + end)) for end in ("", "-key"))
    if certificate and key:
        authority = KeyPair(certificate, key)
    else:  # a workstation that did not create the cluster may lack the CA's key
        authority = ClusterRecords(context.management()).authorities().nomad
    folder, name = context.folder / "pki" / "operator", "registry"
    load_or_issue(folder, name, authority, LeafRequest(("operator",)), datetime.now(UTC))
    return Trust(context.nomad_ca_file, folder / f"{name}.pem", folder / f"{name}-key.pem")


def instances(consul: Consul, trust: Trust) -> list[Registry]:
    """Return a client for each healthy instance of the cluster's registry."""
    from bob.images.registry import Registry

    return [
        Registry(f"https://{each.address}:{REGISTRY_PUSH_PORT}", REGISTRY, trust)
        for each in consul.catalog.service(REGISTRY_SERVICE)
        if each.passing
    ]


def own_registry(consul: Consul, trust: Trust) -> Registry | None:
    """Return the first registry instance that responds, or None."""
    for registry in instances(consul, trust):
        try:
            registry.check()
        except Temporary:  # its host has just failed; try the next replica
            continue
        return registry
    return None


def await_copies(
    consul: Consul, trust: Trust, references: Iterable[str], deadline: Deadline
) -> None:
    """Wait until every healthy instance has these images, so that they survive a node's loss."""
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
