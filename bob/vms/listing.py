"""Reads VMs for `bob vm ls` and `bob vm show`, with as few requests as possible.

With a stored token it works without openstacksdk, which takes longer to load than all the rest.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bob.clients.http import Http
from bob.clients.openstack import Json, Query, pages
from bob.cloud.access import NOVA_VERSION
from bob.cloud.tokens import Token
from bob.errors import Temporary, UsageError
from bob.vms import machines
from bob.vms.machines import Machine

Get = Callable[[str, Query], Json]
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
        for page in pages(partial(self._ask, "compute", path), "servers", query):
            yield from page.items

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
