"""The OpenStack releases that Bob deploys. What differs between them is data in `releases/`."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import date
from functools import cache
from importlib import resources
from typing import Any

from pydantic import BaseModel, ConfigDict

from bob.errors import UsageError

UNRECORDED = "zed"  # assumed for deployments with no recorded release
SUFFIX = ".yaml"


class Upgrade(BaseModel):
    """The next release, and the versions in between whose migrations have to run."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    to: str
    through: tuple[str, ...] = ()


class Release(BaseModel):
    """One file in `releases/`, whose README describes the keys."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    name: str
    version: str
    debian: str
    recipes: Mapping[str, Mapping[str, Any]] = {}
    jobs: Mapping[str, Any] = {}
    end_of_life: date | None = None
    upgrade: Upgrade | None = None

    @property
    def title(self) -> str:
        """The display name, like "Epoxy (2025.1)"."""
        return f"{self.name.capitalize()} ({self.version})"


@cache
def known() -> Mapping[str, Release]:
    """Return all releases by name, oldest first."""
    import yaml

    files = (each for each in resources.files("releases").iterdir() if each.name.endswith(SUFFIX))
    found = (
        Release(name=file.name.removesuffix(SUFFIX), **yaml.safe_load(file.read_text()))
        for file in files
    )
    return {each.name: each for each in sorted(found, key=lambda each: each.version)}


def migration_recipe(version: str) -> str:
    """Return the name of the image that runs the migrations of an intermediate version."""
    return f"migrate-{version.replace('.', '-')}"


def latest() -> Release:
    """Return the newest release, which new clouds use."""
    return [*known().values()][-1]


def named(name: str) -> Release:
    """Look up a release by name or version. Raises `UsageError`."""
    for each in known().values():
        if name.lower() in (each.name, each.version):
            return each
    raise UsageError(
        f"this Bob does not know the OpenStack release {name!r}",
        cure=f"Available: {', '.join(known())}.",
    )
