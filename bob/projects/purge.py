"""Deletes a project's resources and then the project, so that a rerun can find what is left."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus

from bob.clients.http import Refused
from bob.clients.openstack import COMPUTE, IDENTITY, IMAGE, NETWORK, VOLUME, Json
from bob.errors import Temporary
from bob.operations.step import OperationContext
from bob.project_services import features
from bob.project_services.k8s import changing
from bob.project_services.tenant import Tenant
from bob.projects.api import Api
from bob.waiting import Deadline, sleep

LOOK_SECONDS = 2.0
ROUTER_INTERFACES = ("network:router_interface", "network:ha_router_replicated_interface")
EVERYWHERE = {"all_tenants": 1}
QUOTAS = {COMPUTE: "/os-quota-sets", VOLUME: "/os-quota-sets", NETWORK: "/quotas"}


@dataclass(frozen=True)
class Resource:
    """A resource type. `owner` is its project field, and `by` the query filter for that."""

    service: str
    path: str
    owner: str = "project_id"
    by: str = "project_id"
    query: Mapping[str, str | int] = field(default_factory=dict)

    @property
    def base(self) -> str:
        """The collection's path, to which an id can be appended."""
        return self.path.removesuffix("/detail")

    @property
    def key(self) -> str:
        """The key of the list in an API response."""
        return self.base[1:].removeprefix("os-").replace("-", "_")

    def owned(self, api: Api, project: str) -> list[Json]:
        """List a project's items, rechecking the owner: the APIs silently ignore some filters."""
        query = {**self.query, **({self.by: project} if self.by else {})}
        found = api.listed(self.service, self.path, self.key, **query)
        return [each for each in found if each.get(self.owner) == project]


SERVERS = Resource(COMPUTE, "/servers/detail", "tenant_id", query=EVERYWHERE)
ROUTERS, PORTS = Resource(NETWORK, "/routers"), Resource(NETWORK, "/ports")
IN_ORDER = (
    SERVERS,
    Resource(COMPUTE, "/os-server-groups", by="", query={"all_projects": "true"}),
    Resource(
        VOLUME, "/snapshots/detail", "os-extended-snapshot-attributes:project_id", query=EVERYWHERE
    ),
    Resource(VOLUME, "/volumes/detail", "os-vol-tenant-attr:tenant_id", query=EVERYWHERE),
    *(
        Resource(IMAGE, "/images", "owner", "owner", {"visibility": "all", "os_hidden": hidden})
        for hidden in ("false", "true")
    ),
    Resource(NETWORK, "/floatingips"),
    ROUTERS,
    PORTS,
    Resource(NETWORK, "/networks"),
    Resource(NETWORK, "/security-groups"),
)


def purge(
    api: Api,
    project: str,
    deadline: Deadline,
    say: Callable[[str], None],
    deployed: Collection[str] = (),
) -> None:
    """Delete a project and its resources. Raises `Temporary` with what could not be deleted.

    `deployed` is the result of `purge_services`.
    """
    services = api.service_types()
    for kind in (each for each in IN_ORDER if each.service in services):
        if kind is ROUTERS:
            _purge_firewalls(api, project, deployed)
        _delete_all(api, kind, project, deadline, say)
    # Each change of a router makes FWaaS create the project's default group again.
    _purge_firewalls(api, project, deployed)
    for service in services & QUOTAS.keys():
        api.delete(service, f"{QUOTAS[service]}/{project}")
    api.delete(IDENTITY, f"/projects/{project}")


def _purge_firewalls(api: Api, project: str, deployed: Collection[str]) -> None:
    if features.FIREWALL in deployed:
        from bob.project_services import removal

        removal.purge(Tenant(api, project), [features.FIREWALL])


def purge_services(
    api: Api, context: OperationContext, project: str, deadline: Deadline
) -> set[str]:
    """Delete a project's clusters, load balancers, VPNs and shares. Return the deployed features.

    Barbican deletes a certificate only for a login to its project, which must still be enabled.
    """
    changing.remove_all(consul := context.consul, context.records, project, deadline)
    if deployed := features.deployed(consul):
        from bob.project_services import removal
        from bob.project_services.balancers import outage

        found = api.ask(IDENTITY, "GET", f"/projects/{project}")["project"]
        inside = api.in_project(project) if found["enabled"] else None
        tenant = Tenant(inside or api, project)
        with outage.tolerated(consul, project):
            removal.purge(tenant, deployed & {features.LB})
        removal.purge(tenant, deployed & {features.VPN, features.SHARES})
    return deployed


def is_deleting(item: Json) -> bool:
    """Return whether the resource is being deleted."""
    return "deleting" in (item.get("status"), item.get("OS-EXT-STS:task_state"))


def _delete_all(
    api: Api, kind: Resource, project: str, deadline: Deadline, say: Callable[[str], None]
) -> None:
    refusal, before = "", 0
    while left := _left(api, kind, project):
        what = f"{len(left)} {kind.key.replace('_', ' ')}"
        if len(left) != before:
            deadline.renew()
        elif deadline.passed():
            raise Temporary(f"cannot delete {what}: {refusal or 'timed out'}", cure="bob doctor")
        say(f"deleting {what}")
        for item in left:
            try:
                # A deletion never finishes if its host fails midway, so ask Nova again.
                if not is_deleting(item) or deadline.left() < deadline.seconds / 2:
                    _delete(api, kind, item)
            except Refused as error:  # busy, or used by another resource being deleted
                refusal = str(error)
        if before:
            sleep(LOOK_SECONDS, deadline.clock)
        before = len(left)


def _left(api: Api, kind: Resource, project: str) -> list[Json]:
    if kind.key == "security_groups":  # with a filter, Neutron would create `default` again
        kind = Resource(kind.service, kind.path, by="")
    return [each for each in kind.owned(api, project) if each.get("device_owner") != "network:dhcp"]


def _delete(api: Api, kind: Resource, item: Json) -> None:
    path = f"{kind.base}/{item['id']}"
    if item.get("port_forwardings"):  # those to a port that has outlived its VM
        for each in api.listed(NETWORK, f"{path}/port_forwardings", "port_forwardings"):
            api.delete(NETWORK, f"{path}/port_forwardings/{each['id']}")
    if kind is ROUTERS:
        for port in api.listed(NETWORK, PORTS.path, PORTS.key, device_id=item["id"]):
            if port["device_owner"] in ROUTER_INTERFACES:
                api.ask(
                    NETWORK,
                    "PUT",
                    f"{path}/remove_router_interface",
                    {"port_id": port["id"]},
                    accept=(HTTPStatus.NOT_FOUND,),
                )
    if item.get("status") == "error_deleting":  # Cinder refuses a plain second attempt
        api.ask(VOLUME, "POST", f"{path}/action", {"os-force_delete": {}})
    else:
        api.delete(kind.service, path)
