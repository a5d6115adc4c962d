"""Actions that give and remove roles."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Literal

from pydantic import Field

from bob.actions.model import Action, Line, Plan, Scene, Text, command
from bob.actions.users import Forbidden
from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.identity import accounts, departments, extension, grants
from bob.identity.accounts import GROUP, USER, Actor
from bob.identity.grants import Grant
from bob.identity.roles import MANAGERS, OF_PROJECTS, Role
from bob.keys import DUE_CHECKS_KEY
from bob.operations.record import new_id
from bob.projects import naming

RoleName = Literal["member", "vm-operator", "project-admin", "department-admin", "auditor", "admin"]


def refuse_reserved(actor: Actor) -> Actor:
    """Return a user or group. Raises `UsageError` for the accounts that the cloud itself needs."""
    if actor.kind == USER and (actor.name.lower() == "admin" or naming.is_service(actor.name)):
        raise UsageError(
            f"the cloud itself needs the user {actor.name}", cure="Use a personal one."
        )
    return actor


def named(user: str, group: str) -> Actor:
    """Return the one user or group that is given, without its id. Raises `UsageError`."""
    if bool(user) == bool(group):
        raise UsageError("give either a user or a group")
    return Actor("", user or group, USER if user else GROUP)


def scope_of(scene: Scene, role: Role, project: str, department: str) -> tuple[str, dict[str, str]]:
    """Return a grant's scope and its CLI option. Raises `UsageError`, or `Forbidden`."""
    if role not in OF_PROJECTS and not scene.user.admin:
        raise Forbidden(f"only a cloud admin manages the role {role}")
    if role in OF_PROJECTS and project:
        found = scene.project(project, department)
        return found.id, {"project": found.full_name}
    if role is Role.DEPARTMENT_ADMIN and department and not project:
        domain = departments.find(scene.api(), department)
        return domain["id"], {"department": domain["name"]}
    if role in (Role.ADMIN, Role.AUDITOR) and not (project or department):
        return "", {}
    wanted = "only a department" if role is Role.DEPARTMENT_ADMIN else "no project or department"
    raise UsageError(f"the role {role} takes {'a project' if role in OF_PROJECTS else wanted}")


def prepare(consul: Consul, role: Role) -> None:
    """Check that OpenStack would enforce a role, and have the robot maintain an auditor's."""
    if role not in (Role.ADMIN, Role.MEMBER):
        extension.require(consul)
    if role is Role.AUDITOR:
        consul.kv.put(DUE_CHECKS_KEY, new_id())


class AddRole(Action):
    label = "Give a role"
    roles = MANAGERS

    user: Line = Field("", title="User", examples=["NAME or DIRECTORY/NAME"])
    group: Line = Field("", title="Or group", examples=["DIRECTORY/NAME"])
    role: RoleName = Field("member", title="Role")
    project: Text = Field("", title="Project")
    department: Text = Field("", title="Department")

    def described(self, scene: Scene, verb: str, title: str) -> tuple[Grant, Plan]:
        """Return the grant without its actor's id, and a plan without its work."""
        scope, place = scope_of(scene, role := Role(self.role), self.project, self.department)
        grant = Grant(named(self.user, self.group), role, scope)
        where = "".join(f" in {each}" for each in place.values())
        line = command("role", verb, role, user=self.user, group=self.group, **place)
        title = title.format(f"the role {role}{where}", grant.actor.name)
        return grant, Plan(title, line, project=scope * (role in OF_PROJECTS))

    def plan(self, scene: Scene) -> Plan:
        grant, plan = self.described(scene, "add", "Give {} to {}")
        actor = refuse_reserved(accounts.find(scene.api(), grant.actor.name, grant.actor.kind))

        def give() -> None:
            prepare(scene.consul, grant.role)
            grants.add(scene.api(), replace(grant, actor=actor))

        return replace(plan, first=give)


class RemoveRole(AddRole):
    label, destructive = "Remove the role", True

    def plan(self, scene: Scene) -> Plan:
        wanted, plan = self.described(scene, "rm", "Remove {} from {}")
        for each in grants.read_all(scene.api()):  # its actor may be gone from the directory
            same = each.actor.name.lower() == wanted.actor.name.lower()
            if same and (each.actor.kind, each.role, each.scope) == (
                wanted.actor.kind,
                wanted.role,
                wanted.scope,
            ):
                refuse_reserved(each.actor)
                return replace(plan, first=partial(grants.remove, scene.api(), each))
        raise UsageError(f"{wanted.actor.name} does not have this role", cure="See: bob role ls")
