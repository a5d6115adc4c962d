"""Reading the recipes: every mistake in a file at once, each with its line."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from importlib import resources
from importlib.resources.abc import Traversable
from typing import Any

from pydantic import ValidationError

from bob import releases
from bob.errors import Permanent, UsageError
from bob.images.model import Recipe
from inventory.document import Document, read
from inventory.names import InventoryError

SUFFIX = ".yaml"
OF_RELEASE = "release"  # as `debian`: the one that the OpenStack release names


class Recipes:
    """The recipes in the directory `root`, by default the data package `images`, as they are for
    an OpenStack release, by default the latest."""

    def __init__(self, root: Traversable | None = None, *, release: str | None = None) -> None:
        self.release = releases.named(release) if release else releases.latest()
        self._changes = self.release.recipes if root is None else {}
        own = (resources.files("images"), resources.files("releases") / self.release.name)
        self._files = {
            entry.name.removesuffix(SUFFIX): entry
            for directory in (own if root is None else (root,))
            if directory.is_dir()
            for entry in directory.iterdir()
            if entry.name.endswith(SUFFIX)
        }
        self._read: dict[str, Recipe] = {}

    def names(self) -> tuple[str, ...]:
        """All images, ordered by name."""
        return tuple(sorted(self._files))

    def recipe(self, name: str) -> Recipe:
        """One recipe. Raises `UsageError` for an unknown one, `Permanent` for a broken file."""
        if name in self._read:
            return self._read[name]
        if name not in self.names():
            raise UsageError(
                f"there is no image {name!r}", cure=f"Available: {', '.join(self.names())}."
            )
        with resources.as_file(self._files[name]) as file:
            try:
                found = _recipe(name, read(file), self._changes.get(name, {}))
            except InventoryError as error:
                raise Permanent(f"the image recipes are invalid:\n{error}") from error
        if found.debian == OF_RELEASE:
            found = found.model_copy(update={"debian": self.release.debian})
        return self._read.setdefault(name, found)

    def chain(self, name: str) -> tuple[Recipe, ...]:
        """An image's recipe after those it is built on. Raises `Permanent` for a ring of them."""
        chain = [self.recipe(name)]
        while (below := chain[0].base) is not None:
            if below in (recipe.name for recipe in chain):
                raise Permanent(f"the images form a cycle: {below} is its own base")
            if below not in self.names():
                raise Permanent(
                    f"image {chain[0].name} has the unknown base {below!r}",
                    cure=f"Correct `base` in {chain[0].name}{SUFFIX}.",
                )
            chain.insert(0, self.recipe(below))
        return tuple(chain)

    def packages(self, name: str) -> frozenset[str]:
        """All that an image is asked to have."""
        return frozenset(package for recipe in self.chain(name) for package in recipe.packages)

    def in_order(self, names: Iterable[str]) -> tuple[Recipe, ...]:
        """These images and all they are built on, each after what it needs; all for no names."""
        found: dict[str, Recipe] = {}
        for name in names or self.names():
            found |= {recipe.name: recipe for recipe in self.chain(name)}
        return tuple(found.values())


def _changed(data: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """A release adds `files`, drops the packages in `without`, and replaces other keys."""
    found = {**data, **changes}
    if "files" in changes:
        found["files"] = {**data.get("files", {}), **changes["files"]}
    if "without" in changes:
        dropped = found.pop("without")
        found["packages"] = [name for name in found["packages"] if name not in dropped]
    return found


def _recipe(name: str, document: Document, changes: Mapping[str, Any]) -> Recipe:
    """Raises `InventoryError`, the error of a YAML file with its lines."""
    if not isinstance(document.data, dict):
        raise InventoryError([document.violation((), "must be a mapping of keys to values")])
    violations = list(document.violations)
    try:
        recipe = Recipe.model_validate({"name": name, **_changed(document.data, changes)})
    except ValidationError as error:
        violations += (
            document.violation(
                details["loc"],
                "unknown key" if details["type"] == "extra_forbidden" else details["msg"],
            )
            for details in error.errors()
        )
    if violations:
        raise InventoryError(violations)
    return recipe
