"""The host groups and the start order, with the names of their projects and VMs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from bob.census.projects import Project
from bob.census.vms import Vms
from bob.cloud.host_groups import HostGroup
from bob.power.start_order import StartOrder


@dataclass(frozen=True)
class GroupRow:
    """A host group. `vms` counts those that are bound to it, directly or by their project."""

    name: str
    hosts: list[str]
    projects: list[str]
    vms: int


@dataclass(frozen=True)
class OrderRow:
    """A VM in the start order. `delay` is in seconds."""

    id: str
    name: str
    order: int
    delay: float


def groups(known: Iterable[HostGroup], projects: Mapping[str, Project], vms: Vms) -> list[GroupRow]:
    """Describe the host groups."""
    return [
        GroupRow(
            each.name,
            list(each.hosts),
            sorted(projects[ident].full_name for ident in each.projects if ident in projects),
            sum(vm.host_group == each.name or vm.project in each.projects for vm in vms.ordered),
        )
        for each in known
    ]


def order(known: StartOrder, vms: Vms) -> list[OrderRow]:
    """Describe the start order, without deleted VMs."""
    found = ((vms.by_id.get(ident), position) for ident, position in known.ordered())
    return [OrderRow(vm.id, vm.name, each.order, each.delay) for vm, each in found if vm]
