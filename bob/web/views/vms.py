"""The list of VMs, and one VM."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

from bob.census import nics, projects
from bob.census.vms import Vm
from bob.clients.openstack import NETWORK, Json, Query
from bob.metering.budgets import Budget
from bob.vms.machines import natural
from bob.web.site import Approvals, Billing
from bob.web.views import backups, tasks
from bob.web.views.paging import Number, Paging, Search, cut, search
from bob.web.visit import AsPerson, Visit

TASKS = 5
Sort = Literal["name", "state", "address", "memory", "cpu_percent", "backed_up", "host", "project"]


@dataclass(frozen=True)
class VmRow:
    """A VM. `memory` is in MiB, and `disk` in GB. `host` is empty for members.

    `backed_up` is the Unix time of its last backup.
    """

    id: str
    name: str
    state: str
    task: str
    host: str
    project: str
    project_id: str
    address: str
    image: str
    user: str
    cores: int
    memory: int
    disk: int
    tags: list[str]
    notes: str
    cpu_percent: float | None
    memory_percent: float | None
    backed_up: float | None


@dataclass(frozen=True)
class VmList:
    """A page of VMs. `requests` counts those that await the user's role."""

    vms: list[VmRow]
    paging: Paging
    requests: int
    budget: Budget | None


@dataclass(frozen=True)
class VmPage:
    """A VM's details. A list is null while it is unknown."""

    vm: VmRow
    fault: str
    snapshots: list[projects.Snapshot] | None
    backups: list[backups.BackupRow] | None
    tasks: list[tasks.Task]
    nics: list[nics.Nic] | None
    host_group: str = ""


def state_of(vm: Vm, lost: frozenset[str]) -> str:
    """Return the VM's state, or "down" if Nova still reports it as active on a dead host."""
    return "down" if vm.host in lost and vm.state == "running" else vm.state


def _names(visit: Visit) -> dict[str, str]:
    return {ident: each.name for ident, each in (visit.state.projects.get(0.2) or {}).items()}


def rows(visit: Visit, found: Iterable[Vm]) -> list[VmRow]:
    """Convert VMs to rows, hiding the host from users who see only their projects."""
    names, lost = _names(visit), visit.state.lost()
    load, newest = visit.state.vm_load.get(0.2) or {}, visit.state.backups.get(0.2) or {}
    return [
        VmRow(
            vm.id,
            vm.name,
            state_of(vm, lost),
            vm.ha.task.replace("_", " "),
            vm.host if visit.user.reads_all else "",
            names.get(vm.project, ""),
            vm.project,
            vm.address,
            vm.image,
            vm.user,
            vm.cores,
            vm.memory,
            vm.disk,
            list(vm.tags),
            vm.notes,
            *(load.get(vm.id, (None, None)) if vm.state == "running" else (None, None)),
            newest[vm.id][1].time if vm.id in newest else None,
        )
        for vm in found
    ]


def _order(sort: Sort, row: VmRow) -> Any:
    value = getattr(row, sort)
    return natural(value) if isinstance(value, str) else -1 if value is None else value


def vms(
    visit: AsPerson, q: Search = "", page: Number = 1, sort: Sort = "name", descending: bool = False
) -> VmList:
    """All VMs. Members see only their project's.

    `q` searches name, id, state, address, image, tags, notes, project and host.
    """
    user, known = visit.user, visit.need(visit.state.vms).ordered
    names, lost = _names(visit), visit.state.lost()

    def text(vm: Vm) -> str:
        places = f"{names.get(vm.project, '')} {vm.host if user.reads_all else ''}"
        ident = vm.id if len(q) >= 8 else ""  # shorter words match most ids
        own = vm.name, ident, state_of(vm, lost), vm.address, vm.image, *vm.tags, vm.notes
        return " ".join((*own, places))

    matching = search([vm for vm in known if user.sees(vm.project)], q, text)
    if sort == "name":  # they are in this order, so only one page needs its rows
        shown, paging = cut(matching[:: -1 if descending else 1], page)
        found = rows(visit, shown)
    else:
        found, paging = cut(
            sorted(rows(visit, matching), key=partial(_order, sort), reverse=descending), page
        )
    tickets = (visit.state.approvals.get(0.2) or Approvals()).tickets
    waiting = sum(each.awaits is user.role and user.works_in(each.project) for each in tickets)
    budget = (visit.state.billing.get(0.2) or Billing()).budgets.get(user.project)
    return VmList(found, paging, waiting, budget)


def vm(visit: AsPerson, vm: str) -> VmPage:
    """One VM with its NICs, snapshots, backups and latest tasks."""
    found, state = visit.vm(vm), visit.state
    snapshots = visit.source(
        "Snapshots", vm, lambda: projects.snapshots(state.cloud().api, found.project, vm), 15
    )
    visit.read_only = not visit.user.works_in(found.project)

    def neutron(path: str, query: Query) -> Json:
        return state.cloud().api.ask(NETWORK, "GET", path, query=query)

    ports = visit.source("NICs", vm, lambda: nics.read(neutron, vm), 60)
    return VmPage(
        rows(visit, [found])[0],
        found.fault if visit.user.reads_all else "",
        visit.read(snapshots),
        backups.history_of(visit, vm),
        tasks.recent(visit, TASKS, vm),
        visit.read(ports),
        found.host_group,
    )
