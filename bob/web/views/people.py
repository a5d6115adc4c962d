"""Projects, quotas and usage."""

from __future__ import annotations

import threading
import time
from collections import Counter
from dataclasses import dataclass
from typing import Annotated, Any

from fastapi import Query

from bob.actions.users import NotFound
from bob.census import projects
from bob.metering import statement as statements
from bob.metering import usage as sums
from bob.projects.approvals import PENDING, QuotaRequest
from bob.web.source import Source
from bob.web.views.paging import Number, Paging, cut
from bob.web.visit import AsAdmin, AsMember, Visit

_READING = threading.Lock()
Month = Annotated[str, Query(max_length=7, description="Like 2026-03, in UTC. Default: this one.")]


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


@dataclass(frozen=True)
class ProjectPage:
    """A project's details. `quota` is null while it is unknown."""

    project: projects.Project
    quota: projects.Quota | None
    requests: list[QuotaRequest]


@dataclass(frozen=True)
class Usage:
    """A month's usage. The rows are as in `bob usage -o json`, with decimals as strings."""

    month: str
    prices: sums.Prices | None
    projects: list[dict[str, Any]]
    vms: list[dict[str, Any]]
    paging: Paging


def _requests(visit: Visit, project: str = "") -> list[QuotaRequest]:
    records = visit.read(visit.state.records)
    found = (e for e in (records.requests if records else ()) if project in ("", e.project))
    return sorted(found, key=lambda each: (each.state == PENDING, each.id), reverse=True)


def people(visit: AsAdmin) -> People:
    """All projects with their members, and the requests for more quota."""
    known, vms = visit.read(visit.state.projects) or {}, visit.read(visit.state.vms)
    counts, cores, memory = Counter[str](), Counter[str](), Counter[str]()
    for vm in vms.ordered if vms else ():
        counts[vm.project] += 1
        cores[vm.project] += vm.cores
        memory[vm.project] += vm.memory
    rows = [ProjectRow(each, counts[key], cores[key], memory[key]) for key, each in known.items()]
    return People(rows, _requests(visit))


def project(visit: AsMember, project: str) -> ProjectPage:
    """One project with its quota and quota requests. Members see only their own."""
    state = visit.state
    if not visit.user.sees(project):
        raise NotFound("there is no such project")

    def read() -> projects.Quota:
        volumes = "cinder" in state.view.require().services
        return projects.quota(state.cloud().api, project, state.vms.require(), volumes=volumes)

    if (found := visit.need(state.projects).get(project)) is None:
        raise NotFound("there is no such project")
    quota = visit.read(visit.source("Quota", project, read, 15))
    return ProjectPage(found, quota, _requests(visit, project))


def statement(visit: Visit, month: str) -> Source[list[dict[str, Any]]]:
    """Return the source of a month's usage for all projects; the caller must filter it."""
    state, (start, _) = visit.state, sums.month(month, time.time())
    prices = visit.need(state.records).prices

    def read() -> list[dict[str, Any]]:
        with _READING:  # one at a time: each reads the whole ledger
            return statements.vms(state.database(), sums.month(month, time.time()), None, prices)

    return visit.source("Usage", (start, prices), read, 300, after_tasks=False)


def usage(visit: AsMember, month: Month = "", page: Number = 1) -> Usage:
    """The monthly bill. Members see only their project's usage."""
    rows = [
        e for e in visit.read(statement(visit, month)) or () if visit.user.sees(e["project_id"])
    ]
    month, prices = (
        month or time.strftime("%Y-%m", time.gmtime()),
        visit.need(visit.state.records).prices,
    )
    return Usage(month, prices, sums.by_project(rows), *cut(rows, page))
