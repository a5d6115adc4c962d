"""Calls `sidecars.openstack.keystone_extension`, and creates the roles that Bob adds."""

from __future__ import annotations

from http import HTTPStatus
from math import inf
from typing import Any

from bob.clients.consul import Consul
from bob.clients.openstack import IDENTITY, Client, Json
from bob.clients.openstack.session import SharedToken
from bob.errors import Temporary, UsageError
from bob.identity.roles import IMPLIED

TAG = "bob-policies"  # see jobs/shared/policies.j2
SERVICES = "keystone", "nova", "cinder", "neutron", "glance"
UPGRADE = "Run bob upgrade --all. A Zed cloud also needs: bob upgrade cloud"
NO_DIRECTORY = "the directory is not responding"


class Outdated(UsageError):
    """OpenStack runs without Bob's policies or its Keystone extension."""


def require(consul: Consul) -> None:
    """Raise `Outdated` unless every OpenStack API enforces roles, approvals and budgets."""
    found = {name: consul.catalog.service(name) for name in SERVICES}
    for name, instances in found.items():
        if not found["keystone"] or any(TAG not in each.tags for each in instances):
            raise Outdated(f"the API of {name} would not enforce this", cure=UPGRADE)


def call(api: Client, name: str, **given: Any) -> Json:
    """Make a call. Raises `Outdated`, `UsageError` if Keystone refuses, or `Temporary`."""
    answer = api.request(IDENTITY, "POST", f"/bob/{name}", given, accept=(HTTPStatus.NOT_FOUND,))
    if answer.status == HTTPStatus.NOT_FOUND:
        raise Outdated("Keystone does not support this yet", cure=UPGRADE)
    if "unavailable" in (found := dict(answer.json())):
        raise Temporary(NO_DIRECTORY, cure="See: bob directory ls")
    if "refused" in found:
        raise UsageError("the user is disabled, or has no access to the project")
    return found


def issue(
    api: Client,
    user: str,
    project: str,
    seconds: float,
    credential: str = "",
    *,
    approved: bool = False,
) -> str:
    """Return a new token of a user. With `approved`, OpenStack's APIs ask for no approval."""
    who = {"user": user, "project": project, "credential": credential}
    return str(call(api, "issue", **who, seconds=seconds, approved=approved)["token"])


def as_user(api: Client, user: str, project: str) -> Client:
    """Return a Keystone client that acts as a user for five minutes."""
    token = SharedToken(issue(api, user, project, 300), api.token.document, inf)
    return Client({**api.login, "username": "", "password": ""}, token=token)


def role_ids(api: Client) -> dict[str, str]:
    """Return the ids of Keystone's roles by name."""
    return {each["name"]: each["id"] for each in api.listed(IDENTITY, "/roles", "roles")}


def ensure_role(api: Client, name: str) -> str:
    """Return a role's id, after creating it and its implications if they are missing."""
    pairs = [each for each in IMPLIED if name in each and name not in ("admin", "member")]
    for missing in {name}.union(*pairs) - role_ids(api).keys():
        body = {"role": {"name": missing}}
        api.ask(IDENTITY, "POST", "/roles", body, accept=(HTTPStatus.CONFLICT,))
    ids = role_ids(api)
    for prior, implied in pairs:
        if api.find(IDENTITY, path := f"/roles/{ids[prior]}/implies/{ids[implied]}") is None:
            api.ask(IDENTITY, "PUT", path, accept=(HTTPStatus.CONFLICT,))
    return ids[name]
