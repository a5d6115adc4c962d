"""The plan of a cloud deployment, passed as the parameters of its operation."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pydantic import BaseModel, ConfigDict

from bob.keys import HA_NOVA_LOGIN_KEY
from bob.storage import tiers
from bob.storage.placement import COPIES
from bob.storage.record import stored

if TYPE_CHECKING:
    from bob.clients.consul import Consul
    from bob.operations.record import Request
    from inventory import Cluster

CLOUD, COMPUTE = "cloud", "compute"
HORIZON = "horizon"
OPTIONAL = ("cinder", HORIZON, "monitoring")
SINGLE_WHEN_REDUCED = ("cinder", "glance", "keystone", "neutron", "nova", "placement", "rabbitmq")


class CloudPlan(BaseModel):
    """The parameters of `deploy-cloud`.

    `wipe` is as for `deploy-storage`, and the fields from `images` on are as for `deploy`. `upload`
    is the subset of `build` that the workstation will send. `first` means that no host runs VMs yet
    and all services are Bob's own, so they may start in parallel. `vip` is the address to set, if
    any. The other flags mark what is missing.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    services: tuple[str, ...]
    first: bool = False
    vip: str = ""
    ceph: bool = False
    wipe: dict[str, list[str]] = {}
    packages: bool = False
    registry: bool = False
    ha_login: bool = False
    images: dict[str, str] = {}
    build: dict[str, str] = {}
    upload: dict[str, str] = {}
    catalogue: dict[str, dict[str, str]] = {}
    release: str = ""
    built: float | None = None
    size: dict[str, int] = {}
    single: tuple[str, ...] = ()

    @classmethod
    def of(cls, request: Request) -> CloudPlan:
        """Parse the plan from a request."""
        return cls.model_validate(request.params)

    def params(self) -> dict[str, Any]:
        """Serialize the plan as request parameters."""
        return self.model_dump(mode="json", exclude_defaults=True)

    def continues(self, begun: CloudPlan) -> bool:
        """Return whether the unfinished deployment `begun` covers everything in this plan."""
        images = {name: image for name, image in self.images.items() if name not in begun.build}
        return (
            (self.services, self.wipe, self.single) == (begun.services, begun.wipe, begun.single)
            and begun.release in ("", self.release)
            and self.ceph <= begun.ceph
            and images.items() <= begun.images.items()
            and all(begun.catalogue.get(name) == files for name, files in self.catalogue.items())
        )


def has_ceph(consul: Consul) -> bool:
    """Return whether Ceph is deployed."""
    known = stored(consul)
    return known is not None and known.ready


def has_shared_storage(consul: Consul) -> bool:
    """Return whether Ceph is deployed, or a NAS takes its place."""
    return has_ceph(consul) or bool(tiers.read(consul).primary)


def can_have_ceph(cluster: Cluster, *, new: bool = False) -> bool:
    """Return whether enough hosts have disks for Ceph. A `new` one-host cloud needs only one."""
    fewest = 1 if new and len(cluster.nodes) == 1 else COPIES
    return sum(bool(node.disks) for node in cluster.nodes) >= fewest


def lacks_ha_login(management: Consul, cluster: Cluster) -> bool:
    """Return whether compute HA is enabled but has no Nova credentials.

    Stored credentials are never replaced, since the operator may have set them.
    """
    return cluster.compute_ha is not None and management.kv.get(HA_NOVA_LOGIN_KEY) is None
