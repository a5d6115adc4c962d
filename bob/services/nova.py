"""The robot's read-only view of VMs and hosts in Nova, Placement and Neutron."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from bob.clients.openstack import (
    COMPUTE,
    IDENTITY,
    NETWORK,
    NOVA_VERSION,
    PLACEMENT,
    Client,
    Json,
    Query,
    pages,
)
from bob.clients.openstack.session import SharedToken
from bob.durations import iso
from computeha.evacuation.nova import host_name, together

# From 2.88 on, Nova asks each host for its uptime. A host that has just failed would block the API
# for a minute, and its own evacuation with it.
HYPERVISORS_VERSION = "2.87"
ANSWER_SECONDS = 30.0


@dataclass(frozen=True)
class Server:
    """A VM. `memory` is in MiB, `disk` in GiB. `updated` is when Nova last changed it."""

    id: str
    name: str
    host: str
    cores: int = 0
    memory: int = 0
    disk: int = 0
    state: str = ""
    task: str = ""
    updated: float = 0.0
    project: str = ""
    specs: Mapping[str, str] = field(default_factory=dict, compare=False)
    together: str = ""


class NovaReader:
    """Reads VMs, capacities and project names.

    Errors of `Client` propagate. `alive` is called before each request except to Keystone.
    """

    def __init__(
        self,
        login: Mapping[str, str],
        alive: Callable[[], None] = lambda: None,
        token: SharedToken | None = None,
    ) -> None:
        self._api = Client(login, timeout=ANSWER_SECONDS, token=token)
        self._alive = alive

    def servers(self) -> list[Server]:
        """List the VMs of all projects."""
        return [_server(each) for each in self._servers({})]

    def changes(self, since: float) -> Iterator[Mapping[str, Any]]:
        """Yield Nova's records of the VMs changed since a Unix time, including deleted ones."""
        return self._servers({"changes-since": iso(since), "limit": 200})

    def projects(self) -> dict[str, str]:
        """Return project names by id."""
        found = self._api.listed(IDENTITY, "/projects", "projects")
        return {each["id"]: each["name"] for each in found}

    def server(self, ident: str) -> Server | None:
        """Look up one VM. None proves that it is gone, whereas Nova's list may be incomplete."""
        self._alive()
        found = self._api.find(COMPUTE, f"/servers/{ident}")
        return None if found is None else _server(found["server"])

    def ports(self) -> list[Json]:
        """List the ports of all projects."""
        return list(self._pages(NETWORK, "/ports", "ports", {"limit": 200}))

    def aggregates(self) -> list[Json]:
        """List Nova's host aggregates."""
        self._alive()
        return self._api.listed(COMPUTE, "/os-aggregates", "aggregates")

    def hosts_up(self) -> set[str]:
        """Return the hosts whose nova-compute is up."""
        found = self._hypervisors()
        return {host_name(each["service"]["host"]) for each in found if each["state"] == "up"}

    def capacities(self) -> dict[str, dict[str, int]]:
        """Return the total capacity, by resource class, of each host that accepts VMs."""
        found = {}
        for each in self._hypervisors():
            if (each["state"], each["status"]) != ("up", "enabled"):
                continue
            self._alive()
            path = f"/resource_providers/{each['id']}/inventories"
            answer = self._api.find(PLACEMENT, path)
            units = answer["inventories"] if answer else {}
            if "VCPU" in units:  # skip bare-metal nodes
                found[host_name(each["service"]["host"])] = {
                    name: int((unit["total"] - unit["reserved"]) * unit["allocation_ratio"])
                    for name, unit in units.items()
                }
        return found

    def _servers(self, params: Query) -> Iterator[Json]:
        return self._pages(COMPUTE, "/servers/detail", "servers", {"all_tenants": 1, **params})

    def _hypervisors(self) -> Iterator[Json]:
        path = "/os-hypervisors/detail"
        return self._pages(COMPUTE, path, "hypervisors", {}, HYPERVISORS_VERSION)

    def _pages(
        self, service: str, path: str, kind: str, params: Query, version: str = NOVA_VERSION
    ) -> Iterator[Json]:
        def get(query: Query) -> Json:
            self._alive()
            return self._api.ask(service, "GET", path, query=query, version=version)

        return (item for page in pages(get, kind, params) for item in page.items)


def _server(found: Mapping[str, Any]) -> Server:
    flavor = found.get("flavor") or {}
    return Server(
        found["id"],
        found.get("name", ""),
        host_name(found.get("OS-EXT-SRV-ATTR:host")),
        flavor.get("vcpus", 0),
        flavor.get("ram", 0),
        flavor.get("disk", 0),
        found.get("OS-EXT-STS:vm_state") or "",
        found.get("OS-EXT-STS:task_state") or "",
        datetime.fromisoformat(found["updated"]).timestamp() if found.get("updated") else 0.0,
        found.get("tenant_id", ""),
        flavor.get("extra_specs") or {},
        together(found),
    )
