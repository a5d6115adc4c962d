"""What an upgrade of the cloud has to do: the parameters of its operation."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Any

from pydantic import BaseModel, ConfigDict

from bob import releases

if TYPE_CHECKING:
    from bob.operations.record import Request
    from bob.services.catalogue import Catalogue

MARIADB, RABBITMQ = "mariadb", "rabbitmq"


class UpgradePlan(BaseModel):
    """From the release `source` to `release`; they are the same for patches.

    `images` are ready, and `build` has the recipes of the others, both by service. `fresh` builds
    them even if the registry has them. `hop_images` are the migration images that are ready, by
    recipe. `built` is when the images took their packages (Unix time).
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    source: str
    release: str
    images: dict[str, str] = {}
    build: dict[str, str] = {}
    fresh: bool = False
    hop_images: dict[str, str] = {}
    built: float | None = None

    @classmethod
    def of(cls, request: Request) -> UpgradePlan:
        """The plan of a request."""
        return cls.model_validate(request.params)

    def params(self) -> dict[str, Any]:
        """As the parameters of a request."""
        return self.model_dump(mode="json", exclude_defaults=True)

    @property
    def services(self) -> tuple[str, ...]:
        """All that get a new image."""
        return tuple(sorted({*self.images, *self.build}))

    @property
    def patches(self) -> bool:
        """Whether the release stays."""
        return self.source == self.release

    @property
    def hops(self) -> tuple[str, ...]:
        """The versions in between, whose migrations run from throw-away images."""
        upgrade = releases.named(self.source).upgrade
        return upgrade.through if upgrade and not self.patches else ()


def clients(catalogue: Catalogue, names: Collection[str]) -> tuple[str, ...]:
    """Those of these services that use the database or RabbitMQ, dependencies first."""

    def is_client(name: str) -> bool:
        below = {each.name for each in catalogue.in_order(name)} - {name}
        return not below.isdisjoint({MARIADB, RABBITMQ})

    ordered = (each.name for each in catalogue.in_order(*names))
    return tuple(name for name in ordered if name in names and is_client(name))
