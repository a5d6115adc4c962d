"""Actions on quotas and prices."""

from __future__ import annotations

import time
from dataclasses import replace
from functools import partial
from typing import Annotated

from pydantic import Field

from bob.actions.model import Action, Call, Key, Plan, Scene, Text, command
from bob.actions.users import NotFound, Role
from bob.census.projects import Project
from bob.errors import UsageError
from bob.keys import PRICES_KEY
from bob.metering.usage import Price, Prices
from bob.operations.record import new_id
from bob.projects import approvals
from bob.vms import values

Count = Annotated[int, Field(ge=0, le=10**6)]


def _project(scene: Scene, ident: str) -> Project:
    if ident not in scene.projects():
        raise NotFound("there is no such project")
    return scene.projects()[ident]


def _setting(project: Project, limits: dict[str, int]) -> Call:
    arguments = {"project": project.id, **limits}
    return Call("project", f"set {project.name}", f"project/{project.id}", "quota", arguments)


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

    def line(self, project: Project) -> str:
        """Return the CLI command that sets these limits."""
        options = self.model_dump(include=set(Limits.model_fields))
        return command("project", "set", project.name, department=project.department, **options)


class SetQuota(Limits):
    label = "Set the quota"

    project: Key = Field(description="The project's id.")

    def plan(self, scene: Scene) -> Plan:
        project = _project(scene, self.project)
        call = _setting(project, self.limits())
        return Plan(
            f"Set the quota of {project.name}", self.line(project), call, project=project.id
        )


class RequestQuota(Limits):
    label = "Request more quota"
    roles = (Role.MEMBER,)

    reason: str = Field("", title="Reason", max_length=500)

    def plan(self, scene: Scene) -> Plan:
        project = _project(scene, scene.user.project)
        request = approvals.QuotaRequest(
            new_id(),
            project.id,
            project.name,
            scene.user.name,
            time.time(),
            self.limits(),
            self.reason,
        )
        return Plan(
            f"Request more quota for {project.name}",
            f"# asks an admin for: {self.line(project)}",
            first=partial(approvals.add, scene.consul, request),
            project=project.id,
        )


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
        call = replace(_setting(_project(scene, found.project), found.quota), grants=found.id)
        undo = partial(approvals.reopen, scene.consul, found.id)
        return replace(self.deciding(scene, found, approvals.GRANTED), work=call, undo=undo)


class SetPrices(Action):
    label = "Set prices"

    currency: str = Field("", title="Currency", max_length=16, examples=["EUR"])
    core_hour: Price = Field(title="Core, per hour")
    memory_gib_hour: Price = Field(title="GiB of memory, per hour")
    disk_gib_hour: Price = Field(title="GiB of disk, per hour")

    def plan(self, scene: Scene) -> Plan:
        save = partial(
            scene.consul.kv.put, PRICES_KEY, Prices(**self.model_dump()).model_dump_json()
        )
        return Plan(self.label, command("usage", prices="FILE", save=True), first=save)
