"""The robot's login to OpenStack."""

from __future__ import annotations

from http import HTTPStatus

from bob.clients.openstack import COMPUTE, IDENTITY, IMAGE, NETWORK, VOLUME, Client, Json
from bob.operations.step import LeaderContext
from bob.services.openstack import admin_login

# All but `Api` were released under this module.
__all__ = ["COMPUTE", "IDENTITY", "IMAGE", "NETWORK", "VOLUME", "Api", "Client", "Json"]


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
