"""Projects and departments, with their quotas."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from functools import partial

from bob.actions.users import NotFound
from bob.census import projects
from bob.identity import departments
from bob.metering.budgets import Budget
from bob.projects.approvals import PENDING, QuotaRequest, among
from bob.web.site import Billing
from bob.web.views import requests, users
from bob.web.visit import AsManager, AsPerson, Visit


@dataclass(frozen=True)
class ProjectRow:
    """A project and the resources allocated to its VMs. `memory` is in MiB."""

    project: projects.Project
    vms: int
    cores: int
    memory: int


@dataclass(frozen=True)
class People:
    """The projects and their quota requests, pending requests first."""

    projects: list[ProjectRow]
    requests: list[QuotaRequest]
    departments: list[departments.Department]


@dataclass(frozen=True)
class ProjectPage:
    """A project's details. `quota` is null while it is unknown."""

    project: projects.Project
    quota: projects.Quota | None
    requests: list[QuotaRequest]
    budget: Budget | None
    grants: list[users.GrantRow] | None


def _requests(visit: Visit, project: str = "") -> list[QuotaRequest]:
    found = (each for each in among(requests.visible(visit)) if project in ("", each.project))
    return sorted(found, key=lambda each: (each.state == PENDING, each.id), reverse=True)


def _departments(visit: Visit) -> list[departments.Department]:
    user, cloud = visit.user, visit.state.cloud_or_none
    if not (user.reads_all or user.projects):
        return []
    own = "" if user.reads_all else user.department

    def read() -> list[departments.Department]:
        if (found := cloud()) is None:
            return []
        known = (each for each in departments.domains(found.api) if own in ("", each["id"]))
        return [
            each
            for each in map(partial(departments.read, found.api), known)
            if any(each.allotted.values())
        ]

    return visit.read(visit.source("Departments", own, read, 120)) or []


def people(visit: AsManager) -> People:
    """The projects that the user sees, their departments, and the requests for more quota."""
    known, vms = visit.read(visit.state.projects) or {}, visit.read(visit.state.vms)
    counts, cores, memory = Counter[str](), Counter[str](), Counter[str]()
    for vm in vms.ordered if vms else ():
        counts[vm.project] += 1
        cores[vm.project] += vm.cores
        memory[vm.project] += vm.memory
    rows = [
        ProjectRow(each, counts[key], cores[key], memory[key])
        for key, each in known.items()
        if visit.user.sees(key)
    ]
    return People(rows, _requests(visit), _departments(visit))


def project(visit: AsPerson, project: str) -> ProjectPage:
    """One project with its quota and quota requests. Members see only their own."""
    state = visit.state
    if not visit.user.sees(project):
        raise NotFound("there is no such project")

    def read() -> projects.Quota:
        volumes = "cinder" in state.view.require().services
        return projects.quota(
            state.cloud().api, project, state.vms.require(), volumes=volumes, department=department
        )

    if (found := visit.need(state.projects).get(project)) is None:
        raise NotFound("there is no such project")
    visit.read_only, department = not visit.user.works_in(project), found.department_id
    quota = visit.read(visit.source("Quota", project, read, 15))
    budget = (visit.read(state.billing) or Billing()).budgets.get(project)
    return ProjectPage(
        found, quota, _requests(visit, project), budget, users.grants_in(visit, project)
    )
