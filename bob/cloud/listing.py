"""Reads VMs for `bob vm ls` and `bob vm show`, with as few requests as possible.

With a stored token it works without openstacksdk, which takes longer to load than all the rest.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bob.clients.http import Http
from bob.cloud import machines
from bob.cloud.machines import Machine
from bob.cloud.tokens import Token
from bob.errors import Temporary, UsageError

Json = dict[str, Any]
Query = Mapping[str, str | int]
Get = Callable[[str, Query], Json]
NOVA_VERSION = "2.87"  # the last microversion that reports the hosts' CPUs
HEADERS = {"OpenStack-API-Version": f"compute {NOVA_VERSION}"}
DIRECT_SECONDS = 60.0
IMAGES_AT_ONCE = 25  # one page of Glance
RENAMED = {
    "compute_host": "OS-EXT-SRV-ATTR:host",
    "hypervisor_hostname": "OS-EXT-SRV-ATTR:hypervisor_hostname",
    "created_at": "created",
    "project_id": "tenant_id",
}


def direct(token: Token) -> Get:
    """Return a function that sends one GET with this token, raising `BobError` on failure."""

    def get(url: str, query: Query) -> Json:
        place, ca = urlsplit(url), Path(token.ca_file) if token.ca_file else None
        headers = {"X-Auth-Token": token.id, **HEADERS}
        http = Http([f"{place.scheme}://{place.netloc}"], headers, ca, DIRECT_SECONDS, "")
        return dict(http.request("GET", place.path, params=query).json())

    return get


@dataclass(frozen=True)
class Reader:
    """Reads what a token may see: an admin sees the VMs of all projects."""

    token: Token
    get: Get

    def all(self) -> list[Machine]:
        """List the VMs, sorted by name."""
        return machines.by_name(self._described(list(self._servers("/servers/detail"))))

    def one(self, name: str) -> Machine:
        """Find a VM by name or id. Raises `UsageError`."""
        ident = machines.id_of(
            name, {each["id"]: each["name"] for each in self._servers("/servers")}
        )
        return self._described([self._ask("compute", f"/servers/{ident}", {})["server"]])[0]

    def projects(self, found: Sequence[Machine]) -> dict[str, str]:
        """Return the projects' names by id; none if all these VMs are in the token's project."""
        if all(each.project == self.token.document["project"]["id"] for each in found):
            return {}
        projects = self._ask("identity", "/projects", {})["projects"]
        return {each["id"]: each["name"] for each in projects}

    def _ask(self, service: str, path: str, query: Query) -> Json:
        if not (endpoint := self.token.endpoint(service)):
            raise UsageError("the cloud is not fully deployed yet", cure="Run: bob deploy cloud")
        return self.get(endpoint + path, query)

    def _servers(self, path: str) -> Iterator[Json]:
        query: Query = {"all_tenants": 1} if self.token.is_admin else {}
        while True:
            page = self._ask("compute", path, query)
            yield from page["servers"]
            if not page["servers"] or "servers_links" not in page:
                return
            query = {**query, "marker": page["servers"][-1]["id"]}

    def _described(self, servers: Sequence[Json]) -> list[Machine]:
        wanted = sorted({each["image"]["id"] for each in servers if each.get("image")})
        images = {}
        with suppress(Temporary):  # without Glance, a VM's metadata names its image
            for first in range(0, len(wanted), IMAGES_AT_ONCE):
                query = {"id": "in:" + ",".join(wanted[first : first + IMAGES_AT_ONCE])}
                for image in self._ask("image", "/v2/images", query)["images"]:
                    images[image["id"]] = _Resource(image)
        return [machines.described(None, _Resource(each), images) for each in servers]


@dataclass(frozen=True)
class _Resource:
    """A server's or image's JSON, with the attribute names of openstacksdk."""

    document: Json

    def __getattr__(self, name: str) -> Any:
        return self.document.get(RENAMED.get(name, name))
