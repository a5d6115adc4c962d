"""Actions on projects and quotas."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Annotated

from pydantic import Field

from bob.actions.billing import SetPrices as SetPrices
from bob.actions.model import Action, Call, Key, Line, Plan, Scene, Text, command
from bob.actions.users import Forbidden, Role
from bob.approvals.rules import RequestKind
from bob.census.projects import Project
from bob.errors import UsageError
from bob.identity import departments
from bob.identity.accounts import DEFAULT
from bob.identity.departments import DEFAULT_QUOTA
from bob.identity.roles import MEMBERS
from bob.keys import DUE_CHECKS_KEY
from bob.operations.record import new_id
from bob.projects import approvals, naming
from bob.vms import values

Count = Annotated[int, Field(ge=0, le=10**6)]


def setting(project: str, name: str, department: str, limits: dict[str, int]) -> Call:
    """Return the call that sets a project's quota. Those of one department take turns."""
    shared = (f"department/{department}",) * (department not in ("", DEFAULT))
    arguments = {"project": project, **limits}
    return Call(
        "project",
        f"set {name}",
        f"project/{project}",
        "quota",
        arguments,
        as_admin=True,
        more_scopes=shared,
    )


def _is_delegated(scene: Scene, department: str, limits: dict[str, int]) -> bool:
    """Return whether a department's quota bounds these limits, so that its admin may set them."""
    return (
        department != DEFAULT
        and limits.keys() <= departments.quota_of(scene.api(), department).keys()
    )


def _check_share(scene: Scene, department: str, project: str, limits: dict[str, int]) -> None:
    if not (scene.user.admin or _is_delegated(scene, department, limits)):
        cure = "Ask a cloud admin for one: bob department set"
        raise UsageError(
            "the department has no quota to divide for each of these limits", cure=cure
        )
    if department != DEFAULT:
        departments.check_share(scene.api(), department, project, limits)


class Limits(Action):
    cores: Count | None = Field(None, title="Cores")
    memory: Text | None = Field(None, title="Memory", examples=["64GB"])
    disk: Text | None = Field(None, title="Disk", examples=["1TB"])
    addresses: Count | None = Field(None, title="Floating IPs")

    def limits(self) -> dict[str, int]:
        """Return the limits that were given. Raises `UsageError` if there are none."""
        if found := values.quota(self.cores, self.memory, self.disk, self.addresses):
            return found
        raise UsageError("no quota was given", cure="Give at least one new limit.")

    def options(self) -> dict[str, object]:
        """Return the limits as the CLI's options."""
        return self.model_dump(include=set(Limits.model_fields))

    def line(self, project: Project) -> str:
        """Return the CLI command that sets these limits."""
        return command(
            "project", "set", project.name, department=project.department, **self.options()
        )

    def changing(self, project: Project) -> Plan:
        """Return the plan that sets these limits."""
        return Plan(
            f"Set the quota of {project.name} to {departments.described(self.limits())}",
            self.line(project),
            setting(project.id, project.name, project.department_id, self.limits()),
            project=project.id,
            needs=(RequestKind.QUOTA,),
        )


class SetQuota(Limits):
    label = "Set the quota"
    roles = Role.ADMIN, Role.DEPARTMENT_ADMIN

    project: Key = Field(description="The project's id.")

    def plan(self, scene: Scene) -> Plan:
        project = scene.project(self.project)
        _check_share(scene, project.department_id, project.id, self.limits())
        return self.changing(project)


class AddProject(Limits):
    label = "Add a project"
    roles = Role.ADMIN, Role.DEPARTMENT_ADMIN

    name: Line = Field(title="Name")
    department: Line = Field(
        "", title="Department", description="A department admin's is their own."
    )

    def plan(self, scene: Scene) -> Plan:
        naming.check_project(self.name)
        user, department = scene.user, self.department
        if not user.admin:
            department = scene.project(user.project).department
            if user.credential or self.department.lower() not in ("", department.lower()):
                raise Forbidden("you can add projects only to your own department")
        naming.check("department", department or DEFAULT)
        limits = DEFAULT_QUOTA | values.quota(self.cores, self.memory, self.disk, self.addresses)
        known = [
            e
            for e in scene.projects().values()
            if department.lower() in (e.department.lower(), e.department_id)
        ]
        if any(each.name.lower() == self.name.lower() for each in known):
            raise UsageError(f"the project {self.name} already exists")
        _check_share(scene, domain := known[0].department_id if known else DEFAULT, "", limits)
        arguments = {"name": self.name, "department": department or DEFAULT, "quota": limits}
        return Plan(
            f"Add the project {self.name}",
            command("project", "add", self.name, department=department, **self.options()),
            Call(
                "project",
                f"add {self.name}",
                f"department/{domain}",
                "add-project",
                arguments,
                as_admin=True,
            ),
            project="" if user.admin else user.project,
            needs=(RequestKind.QUOTA,),
        )


class SetDepartmentQuota(Limits):
    label = "Set the quota"

    department: Text
    off: bool = Field(False, title="Remove the department's quota")

    def plan(self, scene: Scene) -> Plan:
        domain = departments.find(scene.api(), self.department)
        quota = {} if self.off else departments.quota_in(domain) | self.limits()

        def store() -> None:
            departments.check_quota(departments.read(scene.api(), domain), quota)
            scene.consul.kv.put(DUE_CHECKS_KEY, new_id())
            departments.set_quota(scene.api(), domain["id"], quota)

        line = command("department", "set", domain["name"], **self.options(), off=self.off)
        title = f"Set the quota of {domain['name']} to {departments.described(quota) or 'none'}"
        return Plan(title, line, first=store)


class RequestQuota(Limits):
    label = "Request more quota"
    roles = MEMBERS[1:]

    reason: str = Field("", title="Reason", max_length=500)

    def plan(self, scene: Scene) -> Plan:
        project, approver = scene.project(scene.user.project), Role.DEPARTMENT_ADMIN
        if scene.user.role is approver or not _is_delegated(
            scene, project.department_id, self.limits()
        ):
            approver = Role.ADMIN
        return replace(self.changing(project), approvers=(approver,))


class RefuseQuota(Action):
    label = "Refuse"

    request: Key
    comment: Text = Field("", title="Comment")

    def deciding(self, scene: Scene, found: approvals.QuotaRequest, state: str) -> Plan:
        """Return a plan that records the decision on a quota request."""
        return Plan(
            f"{self.label} the request of {found.project_name}",
            command("project", self.label.lower(), found.id, comment=self.comment),
            first=partial(
                approvals.decide, scene.consul, found.id, state, scene.user.name, self.comment
            ),
            project=found.project,
        )

    def plan(self, scene: Scene) -> Plan:
        return self.deciding(
            scene, approvals.pending(scene.consul, self.request), approvals.REFUSED
        )


class GrantQuota(RefuseQuota):
    label = "Grant"

    def plan(self, scene: Scene) -> Plan:
        found = approvals.pending(scene.consul, self.request)
        project = scene.project(found.project)
        call = setting(project.id, project.name, project.department_id, found.quota)
        call = replace(call, grants=found.id)
        undo = partial(approvals.reopen, scene.consul, found.id)
        return replace(self.deciding(scene, found, approvals.GRANTED), work=call, undo=undo)
