"""Who has which role where.

A department admin's role is inherited by the department's projects, and an auditor's by those of
every domain. Keystone's domain manager is not used: it could create projects outside the quota.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from http import HTTPStatus

from bob.clients.openstack import IDENTITY, Client, Json
from bob.identity import accounts, extension, roles
from bob.identity.accounts import DEFAULT, GROUP, USER, Actor
from bob.identity.roles import Role


@dataclass(frozen=True)
class Grant:
    """A role of a user or group. `scope` is a project's or department's id, or "" for the cloud."""

    actor: Actor
    role: Role
    scope: str = ""


@dataclass(frozen=True)
class Assignment:
    """A row of Keystone's role assignments. `place` is "project", "domain" or "system"."""

    actor: str
    kind: str
    role: str
    role_id: str
    place: str
    scope: str
    inherited: bool

    @property
    def path(self) -> str:
        """Its path in Keystone's API."""
        path = f"/{self.place}s/{self.scope}/{self.kind}s/{self.actor}/roles/{self.role_id}"
        return f"/OS-INHERIT{path}/inherited_to_projects" if self.inherited else path

    def grant(self, actor: Actor) -> Grant | None:
        """Return what it means to Bob, if anything."""
        role = roles.highest([self.role])
        if role is None or not (self.inherited or self.place == "project"):
            return None
        return Grant(actor, role, "" if role in (Role.ADMIN, Role.AUDITOR) else self.scope)


def assignments(api: Client, user: str = "") -> list[Assignment]:
    """List all role assignments without a directory, or ask it for a user's effective ones."""
    query = {"user.id": user, "effective": "1"} if user else {}
    found = api.listed(IDENTITY, "/role_assignments", "role_assignments", **query)
    names = {ident: name for name, ident in extension.role_ids(api).items()}

    def read(row: Json) -> Assignment:
        kind, scope, role = USER if USER in row else GROUP, row["scope"], row["role"]["id"]
        place = next(each for each in ("project", "domain", "system") if each in scope)
        where = place, scope[place].get("id", ""), "OS-INHERIT:inherited_to" in scope
        return Assignment(row[kind]["id"], kind, names.get(role, ""), role, *where)

    return [read(each) for each in found]


def read_all(api: Client) -> list[Grant]:
    """List the grants of people and groups, sorted by name."""
    return of_people(assignments(api), accounts.known(api))


def of_people(found: list[Assignment], actors: dict[str, Actor]) -> list[Grant]:
    """Convert assignments to grants, leaving out those of services."""
    services = {each.actor for each in found if each.role == "service"}
    known = {
        e.grant(actors[e.actor]) for e in found if e.actor in actors and e.actor not in services
    }
    return sorted(filter(None, known), key=lambda e: (e.actor.name, e.role, e.scope))


def projects_of(api: Client, user: str) -> dict[str, Role]:
    """Return a user's highest role in each project, the most powerful first."""
    found: dict[str, Role] = {}
    own = assignments(api, user)
    for role, name in roles.IN_KEYSTONE.items():
        for each in own:
            if (each.role, each.place) == (name, "project"):
                found.setdefault(each.scope, role)
    return found


def add(api: Client, grant: Grant) -> None:
    """Assign a role. Idempotent."""
    name, scope = roles.IN_KEYSTONE[grant.role], grant.scope or DEFAULT
    if grant.role is Role.ADMIN:
        scope = admin_project(api)
    inherited = grant.role in (Role.DEPARTMENT_ADMIN, Role.AUDITOR)
    who = grant.actor.id, grant.actor.kind, name, extension.ensure_role(api, name)
    new = Assignment(*who, "domain" if inherited else "project", scope, inherited)
    with accounts.asking_directory():
        api.ask(IDENTITY, "PUT", new.path)
    if grant.role is Role.AUDITOR:
        extend_auditors(api)


def remove(api: Client, grant: Grant) -> None:
    """Remove a role. Idempotent."""
    own = (each for each in assignments(api) if each.actor == grant.actor.id)
    for each in sorted(own, key=lambda each: each.scope != DEFAULT):  # see `extend_auditors`
        if each.grant(grant.actor) == grant:
            with accounts.asking_directory():
                api.delete(IDENTITY, each.path)


def admin_project(api: Client) -> str:
    """Return the id of the project `admin`."""
    (found,) = api.listed(IDENTITY, "/projects", "projects", name="admin", domain_id=DEFAULT)
    return str(found["id"])


def extend_auditors(api: Client) -> None:
    """Give the auditors of the default domain their role in every department too."""
    known = {each for each in assignments(api) if each.role == Role.AUDITOR and each.inherited}
    departments = (
        [e["id"] for e in accounts.domains(api) if not accounts.servers_of(e)] if known else []
    )
    for auditor in (each for each in known if each.scope == DEFAULT):
        for missing in {replace(auditor, scope=each) for each in departments} - known:
            api.ask(IDENTITY, "PUT", missing.path, accept=(HTTPStatus.NOT_FOUND,))


def holders(api: Client, role: Role, scope: str) -> Iterator[Json]:
    """Yield the enabled users who were given a role, directly or by a group."""
    for actor in (each.actor for each in read_all(api) if (each.role, each.scope) == (role, scope)):
        with accounts.asking_directory():
            found = api.find(IDENTITY, actor.path + "/users" * (actor.kind == GROUP))
        users = found.get("users", [found.get(USER)]) if found else []
        yield from (each for each in users if each.get("enabled", True))
