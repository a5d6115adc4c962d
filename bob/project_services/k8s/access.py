"""A cluster's logins: the robot's to its project, its controller's, and who is its admin."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

from bob.clients.openstack import (
    BALANCER,
    COMPUTE,
    IDENTITY,
    IMAGE,
    NETWORK,
    PREFIXES,
    VOLUME,
    Client,
    Json,
)
from bob.errors import BobError, Permanent
from bob.identity import accounts, extension, grants
from bob.identity.roles import MEMBERS, Role
from bob.project_services.k8s.pki import user_name
from bob.project_services.k8s.records import OPERATOR, Spec

TOKEN_SECONDS = 3600


def _grant(api: Client, project: str, user: str, role: str) -> None:
    """Assign a role unless it is there, as each change empties Keystone's caches."""
    path = f"/projects/{project}/users/{user}/roles"
    if all(each["name"] != role for each in api.listed(IDENTITY, path, "roles")):
        api.ask(IDENTITY, "PUT", f"{path}/{extension.role_ids(api)[role]}")


def in_project(api: Client, project: str) -> dict[str, str]:
    """Return the admin's login to a project, so that what it creates belongs there."""
    if not (found := api.find(IDENTITY, f"/projects/{project}")):
        raise Permanent("its project no longer exists")
    _grant(api, project, api.token.document["user"]["id"], "admin")
    own = {"project": found["project"]["name"], "project_domain": found["project"]["domain_id"]}
    return {**api.login, **own}


def _users(api: Client, spec: Spec) -> list[Json]:
    return api.listed(IDENTITY, "/users", "users", name=spec.label, domain_id=accounts.DEFAULT)


def controller_login(api: Client, spec: Spec) -> Json:
    """Issue a token of the cluster's user: a member of the project, without a password."""
    new = {"name": spec.label, "domain_id": accounts.DEFAULT, "description": "Managed by bob k8s"}
    (user,) = _users(api, spec) or [api.ask(IDENTITY, "POST", "/users", {"user": new})["user"]]
    _grant(api, spec.project, user["id"], "member")
    return {
        "token": extension.issue(api, user["id"], spec.project, TOKEN_SECONDS),
        "project": spec.project,
        "ca": api.login["ca"],
        "endpoints": {
            service["type"]: each["url"].rstrip("/") + PREFIXES.get(service["type"], "")
            for service in api.token.document["catalog"]
            if service["type"] in (BALANCER, COMPUTE, IMAGE, NETWORK, VOLUME)
            for each in service["endpoints"]
            if each["interface"] == "internal"
        },
    }


def remove_user(api: Client, spec: Spec) -> None:
    """Delete the cluster's user, which revokes its tokens."""
    for each in _users(api, spec):
        api.delete(IDENTITY, f"/users/{each['id']}")


def admins(api: Client, spec: Spec, before: Collection[str]) -> list[str]:
    """Return the holders of a kubeconfig who may use it. A failed lookup changes nothing."""

    def may(user: str) -> bool:
        with suppress(BobError):
            roles = grants.projects_of(api, user) if accounts.is_enabled(api, user) else {}
            return roles.get(spec.project) in MEMBERS or Role.ADMIN in roles.values()
        return user_name(user) in before

    return [user_name(each) for each in (OPERATOR, *filter(may, spec.users))]
