"""OpenStack's APIs for daemons, without the 30 MB that openstacksdk takes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from http import HTTPStatus
from typing import Any

from bob.operations.step import LeaderContext
from bob.services.openstack import admin_login
from computeha.evacuation.nova import VERSION
from computeha.evacuation.session import Entrance, Login, SharedToken

Json = dict[str, Any]
COMPUTE, IDENTITY, IMAGE, NETWORK, VOLUME = "compute", "identity", "image", "network", "volumev3"
ANSWER_SECONDS = 60.0
PREFIXES = {NETWORK: "/v2.0", IMAGE: "/v2"}


class Client:
    """A minimal OpenStack client. `login` has `Login`'s fields; errors are `Entrance.ask`'s."""

    def __init__(
        self,
        login: Mapping[str, str],
        before_write: Callable[[], object] = lambda: None,
        timeout: float = ANSWER_SECONDS,
    ) -> None:
        self.login = login
        self.token = SharedToken()
        self._before_write = before_write
        self._timeout = timeout
        self._services: dict[str, Entrance] = {}

    def ask(
        self,
        service: str,
        method: str,
        path: str,
        body: object = None,
        *,
        query: Mapping[str, str | int] | None = None,
        accept: Collection[int] = (),
        version: str = VERSION,
    ) -> Json:
        """Send a request and return its JSON, or {} for an empty body or a status in `accept`."""
        if method != "GET":
            self._before_write()
        if service not in self._services:
            self._services[service] = Entrance(
                Login(**self.login), self._timeout, kind=service, shared=self.token
            )
        version, path = version if service == COMPUTE else "", PREFIXES.get(service, "") + path
        answer = self._services[service].ask(method, path, version, body, query, accept)
        return dict(answer.json()) if answer.status not in accept and answer.body else {}

    def listed(self, service: str, path: str, key: str, **query: str | int) -> list[Json]:
        """Return all items of a paginated list."""
        found: list[Json] = []
        while True:
            page = self.ask(service, "GET", path, query=query)
            found += page[key]
            links = (link["rel"] for link in page.get(f"{key}_links", ()))
            if not page[key] or ("next" not in page and "next" not in links):
                return found
            query["marker"] = found[-1]["id"]

    def delete(self, service: str, path: str) -> None:
        """Delete a resource, ignoring 404."""
        self.ask(service, "DELETE", path, accept=(HTTPStatus.NOT_FOUND,))

    def service_types(self) -> set[str]:
        """Return the service types in Keystone's catalog."""
        return {each["type"] for each in self.listed(IDENTITY, "/services", "services")}


class Api(Client):
    """The robot's client, logged in as admin and scoped to a project."""

    def __init__(
        self, context: LeaderContext, project: str = "admin", domain: str = "default"
    ) -> None:
        login = admin_login(context) | {"project": project, "project_domain": domain}
        # The clock raises if we no longer lead, or the operation has ended.
        super().__init__(login, lambda: context.clock.sleep(0))
        self._context = context

    def user_id(self) -> str:
        """Return the admin user's id."""
        (user,) = self.listed(IDENTITY, "/users", "users", name="admin", domain_id="default")
        return str(user["id"])

    def join(self, project: str) -> None:
        """Grant the admin user the admin role in a project."""
        (role,) = self.listed(IDENTITY, "/roles", "roles", name="admin")
        self.ask(IDENTITY, "PUT", f"/projects/{project}/users/{self.user_id()}/roles/{role['id']}")

    def in_project(self, ident: str) -> Api | None:
        """Join another project and return a client scoped to it; None if it is deleted."""
        found = self.ask(IDENTITY, "GET", f"/projects/{ident}", accept=(HTTPStatus.NOT_FOUND,))
        if "project" not in found:
            return None
        self.join(ident)
        return Api(self._context, found["project"]["name"], found["project"]["domain_id"])
