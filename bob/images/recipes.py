"""Loads image recipes, reporting all errors in a file together with their line numbers."""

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
OF_RELEASE = "release"  # value of `debian` that selects the OpenStack release's Debian release


class Recipes:
    """The recipes in the directory `root`, adapted to an OpenStack release.

    The defaults are the data package `images` and the latest release. `extra` recipes have no file.
    """

    def __init__(
        self,
        root: Traversable | None = None,
        *,
        release: str | None = None,
        extra: Iterable[Recipe] = (),
    ) -> None:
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
        self._read = {each.name: each for each in extra}

    def names(self) -> tuple[str, ...]:
        """Return the sorted names of all images."""
        return tuple(sorted({*self._files, *self._read}))

    def recipe(self, name: str) -> Recipe:
        """Load a recipe. Raises `UsageError` if it is unknown, `Permanent` if it is invalid."""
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
        """Return an image's recipe, preceded by its bases. Raises `Permanent` on a cycle."""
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
        """Return the packages listed by an image's recipe and its bases."""
        return frozenset(package for recipe in self.chain(name) for package in recipe.packages)

    def in_order(self, names: Iterable[str]) -> tuple[Recipe, ...]:
        """Return the named recipes (all, if none is named) and their bases, bases first."""
        found: dict[str, Recipe] = {}
        for name in names or self.names():
            found |= {recipe.name: recipe for recipe in self.chain(name)}
        return tuple(found.values())


def _changed(data: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Apply a release's overrides: merge `files`, drop packages in `without`, replace the rest."""
    found = {**data, **changes}
    if "files" in changes:
        found["files"] = {**data.get("files", {}), **changes["files"]}
    if "without" in changes:
        dropped = found.pop("without")
        found["packages"] = [name for name in found["packages"] if name not in dropped]
    return found


def _recipe(name: str, document: Document, changes: Mapping[str, Any]) -> Recipe:
    """Validate a recipe. Raises `InventoryError`, which carries the YAML line numbers."""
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
