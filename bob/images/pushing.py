"""Pushes images to a registry, skipping blobs that it already has."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from bob import units
from bob.images import store
from bob.images.manifest import Image, digest_of, image_of
from bob.images.model import Recipe
from bob.images.recipes import Recipes
from bob.images.registry import Registry
from bob.machine import apt
from bob.machine.caching import Say

NAMESPACE = "bob"  # repository prefix of Bob's images


@dataclass(frozen=True)
class Pushed:
    """A pushed image. `sent` is the number of layer bytes uploaded."""

    image: Image
    references: tuple[str, ...]
    """Tagged references, the primary name first: "10.101.0.254:5000/bob/lb:bookworm"."""
    pinned: str
    """The reference by digest, which later pushes do not affect."""
    sent: int


def tag_of(recipes: Recipes, name: str) -> str:
    """Return an image's tag: the Debian release it is based on."""
    return str(recipes.chain(name)[0].debian)


def repositories(recipe: Recipe) -> tuple[str, ...]:
    """Return an image's repository, followed by those of its aliases."""
    return tuple(f"{NAMESPACE}/{name}" for name in (recipe.name, *recipe.also))


def image(recipes: Recipes, name: str) -> Image:
    """Load a built image. Raises `UsageError` if it has not been built."""
    chain = recipes.chain(name)
    return image_of(chain[-1], store.needed(chain), apt.architecture())


def push(recipes: Recipes, names: Iterable[str], registry: Registry, say: Say) -> list[Pushed]:
    """Push the named images, or all images if none is named.

    Nothing is pushed unless all are built. Raises `UsageError`, `Permanent` or `Temporary`.
    """
    wanted = tuple(names) or recipes.names()
    images = [image(recipes, name) for name in wanted]
    there: dict[str, str] = {}
    return [_push_one(recipes, each, registry, there, say) for each in images]


def _push_one(
    recipes: Recipes, image: Image, registry: Registry, there: dict[str, str], say: Say
) -> Pushed:
    """Push one image. `there` maps known digests to a repository to mount them from."""
    names = repositories(recipes.recipe(image.name))
    tag, sent = tag_of(recipes, image.name), 0
    for name in names:
        for layer in image.layers:
            digest = layer.packed.digest
            if not registry.has_blob(name, digest):
                say(f"{name}: layer {layer.name}, {units.binary(layer.packed.size)}")
                source = there.get(digest, f"{NAMESPACE}/{layer.name}")
                if registry.send_blob(name, digest, layer.archive, source):
                    sent += layer.packed.size
            there[digest] = name
        config = digest_of(image.config)
        if not registry.has_blob(name, config):
            registry.send_blob(name, config, image.config, names[0])
        registry.put_manifest(name, tag, image.manifest, image.digest)
    return Pushed(
        image=image,
        references=tuple(f"{registry.name}/{name}:{tag}" for name in names),
        pinned=f"{registry.name}/{names[0]}@{image.digest}",
        sent=sent,
    )
