"""The plan of a cloud upgrade, passed as the parameters of its operation."""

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
    """An upgrade from release `source` to `release`; the two are equal for patches.

    `images` holds the ready images and `build` the recipes of the others, both by service. `fresh`
    rebuilds them even if the registry has them. `hop_images` holds the ready migration images, by
    recipe. `built` is when the images' packages were fetched (Unix time).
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
        """Parse the plan from a request."""
        return cls.model_validate(request.params)

    def params(self) -> dict[str, Any]:
        """Serialize the plan as request parameters."""
        return self.model_dump(mode="json", exclude_defaults=True)

    @property
    def services(self) -> tuple[str, ...]:
        """The services that get a new image."""
        return tuple(sorted({*self.images, *self.build}))

    @property
    def patches(self) -> bool:
        """Whether this upgrade stays on the same release."""
        return self.source == self.release

    @property
    def hops(self) -> tuple[str, ...]:
        """The intermediate versions, whose migrations run from throwaway images."""
        upgrade = releases.named(self.source).upgrade
        return upgrade.through if upgrade and not self.patches else ()


def clients(catalogue: Catalogue, names: Collection[str]) -> tuple[str, ...]:
    """Return the services in `names` that use MariaDB or RabbitMQ, dependencies first."""

    def is_client(name: str) -> bool:
        below = {each.name for each in catalogue.in_order(name)} - {name}
        return not below.isdisjoint({MARIADB, RABBITMQ})

    ordered = (each.name for each in catalogue.in_order(*names))
    return tuple(name for name in ordered if name in names and is_client(name))
