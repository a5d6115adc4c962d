"""A small OpenStack client for the daemons, without the 30 MB that openstacksdk takes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from http import HTTPStatus
from typing import Any, NamedTuple

from bob.clients.http import Answer
from bob.clients.openstack.session import Login, ServiceClient, SharedToken

Json = dict[str, Any]
Query = Mapping[str, str | int]
COMPUTE, IDENTITY, IMAGE, NETWORK = "compute", "identity", "image", "network"
BARE_METAL, PLACEMENT, VOLUME = "baremetal", "placement", "volumev3"
BALANCER, KEY_MANAGER, OBJECTS = "load-balancer", "key-manager", "object-store"
NOVA_VERSION = "2.93"  # Debian 12's; from 2.95 on, an evacuated VM stays off
CINDER_VERSIONS = {"attachments": "3.27"}  # resources that the base version lacks
IRONIC_VERSION, IRONIC_INVENTORY_VERSION, TRAITS_VERSION = "1.80", "1.81", "1.6"
ANSWER_SECONDS = 60.0
PREFIXES = {
    NETWORK: "/v2.0",
    IMAGE: "/v2",
    BALANCER: "/v2/lbaas",
    KEY_MANAGER: "/v1",
    BARE_METAL: "/v1",
}


class Page(NamedTuple):
    """One page of a list, and whether another follows."""

    items: list[Json]
    more: bool


def pages(get: Callable[[Query], Json], key: str, query: Query) -> Iterator[Page]:
    """Yield the pages of the list under `key` in the responses of `get`.

    It pages by marker, not by the link's URL, which may name an endpoint that we cannot reach.
    """
    while True:
        found = get(query)
        links = (link["rel"] for link in found.get(f"{key}_links", ()))
        page = Page(found[key], bool(found[key]) and ("next" in found or "next" in links))
        yield page
        if not page.more:
            return
        query = {**query, "marker": page.items[-1].get("id") or page.items[-1]["uuid"]}


def _microversion(service: str, path: str) -> str:
    """Return the microversion that a path needs, or "" for the service's base version."""
    parts = path.strip("/").split("/")
    if service == BARE_METAL:
        return IRONIC_INVENTORY_VERSION if parts[-1] == "inventory" else IRONIC_VERSION
    if service == PLACEMENT and "traits" in parts:
        return TRAITS_VERSION
    return CINDER_VERSIONS.get(parts[0], "") if service == VOLUME else ""


class Client:
    """A client of all services, with one token. Not thread-safe.

    `login` has the fields of `Login`. Errors are those of `ServiceClient.ask`.
    """

    def __init__(
        self,
        login: Mapping[str, str],
        before_write: Callable[[], object] = lambda: None,
        timeout: float = ANSWER_SECONDS,
        token: SharedToken | None = None,
    ) -> None:
        self.login = login
        self.token = token or SharedToken()
        self._before_write = before_write
        self._timeout = timeout
        self._services: dict[str, ServiceClient] = {}

    def service(self, kind: str) -> ServiceClient:
        """Return the client of one service type."""
        if kind not in self._services:
            login = Login(**self.login)
            self._services[kind] = ServiceClient(login, self._timeout, kind=kind, shared=self.token)
        return self._services[kind]

    def request(
        self,
        service: str,
        method: str,
        path: str,
        body: object = None,
        *,
        query: Query | None = None,
        accept: Collection[int] = (),
        version: str = NOVA_VERSION,
    ) -> Answer:
        """Send a request. An error status raises unless it is in `accept`; `version` is Nova's."""
        if method != "GET":
            self._before_write()
        if service != COMPUTE:
            version = _microversion(service, path)
        path = PREFIXES.get(service, "") + path
        return self.service(service).ask(method, path, version, body, query, accept)

    def ask(
        self,
        service: str,
        method: str,
        path: str,
        body: object = None,
        *,
        query: Query | None = None,
        accept: Collection[int] = (),
        version: str = NOVA_VERSION,
    ) -> Json:
        """Send a request and return its JSON, or {} for an empty body or a status in `accept`."""
        got = self.request(service, method, path, body, query=query, accept=accept, version=version)
        return dict(got.json()) if got.status not in accept and got.body else {}

    def find(self, service: str, path: str, query: Query | None = None) -> Json | None:
        """Return a resource's JSON, or None only if the service responds with 404."""
        got = self.request(service, "GET", path, query=query, accept=(HTTPStatus.NOT_FOUND,))
        return None if got.status == HTTPStatus.NOT_FOUND else dict(got.json())

    def listed(self, service: str, path: str, key: str, **query: str | int) -> list[Json]:
        """Return all items of a paginated list."""
        found = pages(lambda each: self.ask(service, "GET", path, query=each), key, query)
        return [item for page in found for item in page.items]

    def delete(self, service: str, path: str) -> None:
        """Delete a resource, ignoring 404."""
        self.ask(service, "DELETE", path, accept=(HTTPStatus.NOT_FOUND,))

    def service_types(self) -> set[str]:
        """Return the service types in Keystone's catalog."""
        return {each["type"] for each in self.listed(IDENTITY, "/services", "services")}
