"""Finds the images for a deployment, and pushes missing ones to the cluster's registry."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING

from bob import logs
from bob.errors import BobError, PreflightRefused, UsageError

if TYPE_CHECKING:
    from bob.images.pushing import Pushed
    from bob.images.recipes import Recipes
    from bob.images.registry import Registry
    from bob.services.catalogue import Service
    from bob.services.deploy.images import Found
    from bob.state.operator_context import Context


def find_images(
    context: Context,
    services: Iterable[Service],
    registry: str | None,
    given: Mapping[str, str],
    *,
    lost: bool = False,
    release: str | None = None,
) -> Found:
    """Find the source of each service's image. Raises `UsageError` if a service has none.

    With `lost`, ignore the images that the services have run so far. `release` defaults to the
    cluster's.
    """
    from bob.images import building, store
    from bob.images.recipes import Recipes
    from bob.images.registry import Registry
    from bob.services.deploy.images import find
    from bob.services.release import release_of
    from bob.services.specs import read_spec

    services, consul = tuple(services), context.consul()
    recipes = Recipes(release=release or release_of(consul))
    known = {s.name: spec for s in services if s.pull and (spec := read_spec(consul, s.name))}
    own: list[Registry | None] = []

    def cluster_registry() -> Registry | None:
        if not own:
            own.append(answering_registry(context))
        return own[0]

    def nearly(name: str) -> bool:
        below = recipes.chain(name)[:-1]
        with suppress(PreflightRefused):
            building.check()
            return bool(below) and store.built(below) is not None
        return False

    return find(
        [each.running(known[each.name].image) if each.name in known else each for each in services],
        {} if lost else known,
        given,
        Registry(registry) if registry else None,
        cluster_registry,
        recipes.names(),
        lambda name: store.available(recipes.chain(name)) is not None,
        recipes.packages,
        nearly,
        recipes.release.name,
    )


def planned(found: Found) -> dict[str, str]:
    """Return each service's image reference: by digest, or by tag if it is not built yet."""
    from bob.images import pushing
    from bob.images.recipes import Recipes
    from bob.provision.agents import REGISTRY

    recipes = Recipes(release=found.release)
    here = {
        service: f"{REGISTRY}/{pushing.NAMESPACE}/{name}@{pushing.image(recipes, name).digest}"
        for service, name in found.here.items()
    }
    missing = {
        service: f"{REGISTRY}/{pushing.NAMESPACE}/{name}:{pushing.tag_of(recipes, name)}"
        for service, name in (found.nearly | found.missing).items()
    }
    return {**found.ready, **here, **missing}


def built_at(found: Found) -> float:
    """Return the Unix build time of the oldest local layer, which dates the images' packages."""
    import time

    from bob.images import store
    from bob.images.recipes import Recipes

    recipes = Recipes(release=found.release)
    layers = (layer for name in found.here.values() for layer in store.needed(recipes.chain(name)))
    return min((layer.built for layer in layers), default=time.time())


def send(
    context: Context, recipes: Recipes, names: Iterable[str], say: Callable[[str], None]
) -> list[Pushed]:
    """Push images to the cluster's registry, and wait until every instance has them."""
    from bob.images import pushing
    from bob.services.deploy.images import COPY_SECONDS, await_copies, trust_of_operator
    from bob.waiting import Deadline

    wanted = tuple(names) or recipes.names()
    for name in wanted:
        pushing.image(recipes, name)  # fail early if an image is not built
    done = pushing.push(recipes, wanted, own_registry(context), say)
    say("waiting until every registry instance has them")
    pinned = [each.pinned for each in done]
    await_copies(context.consul(), trust_of_operator(context), pinned, Deadline(COPY_SECONDS))
    return done


def send_found(context: Context, found: Found, say: Callable[[str], None]) -> None:
    """Push the images that the workstation has, or can build quickly, to the cluster's registry.

    If the local build fails, for example for lack of packages, a host builds those images.
    """
    from bob.images import building
    from bob.images.recipes import Recipes

    recipes = Recipes(release=found.release)
    names, new = {*found.here.values()}, {*found.nearly.values()}
    try:
        if new:
            building.build(recipes, new, fresh=False, say=say)
        names |= new
    except BobError as error:
        logs.get().warning("not built here", error=str(error))
    if names:
        send(context, recipes, sorted(names), say)


def own_registry(context: Context) -> Registry:
    """Return the cluster's registry. Raises `UsageError` if it is not reachable."""
    found = answering_registry(context)
    if found is None:
        raise UsageError(
            f"the cluster {context.cluster} has no reachable registry",
            cure="It is deployed with the first service that needs it, or with: bob deploy "
            "registry",
        )
    return found


def answering_registry(context: Context) -> Registry | None:
    """Return the cluster's registry, or None if it is not deployed or not responding."""
    from bob.provision.agents import REGISTRY_SERVICE
    from bob.services.deploy import images

    consul = context.consul()
    if not consul.catalog.service(REGISTRY_SERVICE):
        return None
    return images.own_registry(consul, images.trust_of_operator(context))
