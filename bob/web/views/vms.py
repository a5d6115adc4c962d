"""The list of VMs, and one VM."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from bob.census import projects
from bob.census.vms import Vm
from bob.web.views import backups, tasks
from bob.web.views.paging import Number, Paging, Search, cut, search
from bob.web.visit import AsMember, Visit

TASKS = 5


@dataclass(frozen=True)
class VmRow:
    """A VM. `memory` is in MiB, and `disk` in GB. `host` is empty for members."""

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


@dataclass(frozen=True)
class VmList:
    """A page of VMs, sorted by name."""

    vms: list[VmRow]
    paging: Paging


@dataclass(frozen=True)
class VmPage:
    """A VM's details. A list is null while it is unknown."""

    vm: VmRow
    fault: str
    snapshots: list[projects.Snapshot] | None
    backups: list[backups.BackupRow] | None
    tasks: list[tasks.Task]


def state_of(vm: Vm, lost: frozenset[str]) -> str:
    """Return the VM's state, or "down" if Nova still reports it as active on a dead host."""
    return "down" if vm.host in lost and vm.state == "running" else vm.state


def _names(visit: Visit) -> dict[str, str]:
    return {ident: each.name for ident, each in (visit.state.projects.get(0.2) or {}).items()}


def rows(visit: Visit, found: Iterable[Vm]) -> list[VmRow]:
    """Convert VMs to rows, hiding the host from users who are not admins."""
    names, lost = _names(visit), visit.state.lost()
    return [
        VmRow(
            vm.id,
            vm.name,
            state_of(vm, lost),
            vm.ha.task.replace("_", " "),
            vm.host if visit.user.admin else "",
            names.get(vm.project, ""),
            vm.project,
            vm.address,
            vm.image,
            vm.user,
            vm.cores,
            vm.memory,
            vm.disk,
        )
        for vm in found
    ]


def vms(visit: AsMember, q: Search = "", page: Number = 1) -> VmList:
    """All VMs. Members see only their project's.

    `q` searches name, id, state, address, image, project and host.
    """
    user, known = visit.user, visit.need(visit.state.vms).ordered
    names, lost = _names(visit), visit.state.lost()

    def text(vm: Vm) -> str:
        places = f"{names.get(vm.project, '')} {vm.host if user.admin else ''}"
        ident = vm.id if len(q) >= 8 else ""  # shorter words match most ids
        return f"{vm.name} {ident} {state_of(vm, lost)} {vm.address} {vm.image} {places}"

    found, paging = cut(search([vm for vm in known if user.sees(vm.project)], q, text), page)
    return VmList(rows(visit, found), paging)


def vm(visit: AsMember, vm: str) -> VmPage:
    """One VM with its snapshots, backups and latest tasks."""
    found, state = visit.vm(vm), visit.state
    snapshots = visit.source(
        "Snapshots", vm, lambda: projects.snapshots(state.cloud().api, found.project, vm), 15
    )
    return VmPage(
        rows(visit, [found])[0],
        found.fault if visit.user.admin else "",
        visit.read(snapshots),
        backups.history_of(visit, vm),
        tasks.recent(visit, TASKS, vm),
    )
