"""The registered vCenters. pyvmomi is loaded only once one is viewed."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Annotated, TypeVar

from fastapi import Query

from bob.actions.users import NotFound
from bob.errors import Temporary, UsageError
from bob.vmware import items, records, report
from bob.vmware.items import Details, Item
from bob.web.views.paging import Number, Paging, Search, cut
from bob.web.visit import AsAuditor, Visit

if TYPE_CHECKING:
    from bob.diskimages.vcenter import Vcenter

T = TypeVar("T")
SECONDS = 60
Name = Annotated[str, Query(max_length=255)]


@dataclass(frozen=True)
class Inventory:
    """A page of the objects of `vcenter`; null while unknown. `error` is why its login fails."""

    vcenters: list[str]
    vcenter: str
    objects: list[Item] | None
    paging: Paging
    error: str = ""


@dataclass(frozen=True)
class VmwareVm:
    """A VM in a vCenter. `details` is null while it is unknown."""

    vcenter: str
    vm: Item
    details: Details | None


@dataclass(frozen=True)
class ImportReport:
    """As in `bob vmware import --check`. `vms` is null while it is unknown, or after an `error`."""

    vcenter: str
    projects: list[str]
    vms: list[report.Verdict] | None
    error: str = ""


def _names(visit: Visit) -> list[str]:
    consul = visit.state.site.consul
    return visit.need(visit.source("vCenters", (), lambda: records.names(consul), SECONDS))


def _ask(visit: Visit, vcenter: str, key: Hashable, read: Callable[[Vcenter], T]) -> T | None:
    """Read from a vCenter. A refusal is cached too, as quick retries would lock the account."""
    consul = visit.state.site.consul

    def attempt() -> T | UsageError:
        try:
            with records.find(consul, vcenter).connect() as server:
                return read(server)
        except UsageError as error:
            return error

    if vcenter not in _names(visit):
        raise NotFound("there is no such vCenter")
    found = visit.read(visit.source("vCenter", (vcenter, key), attempt, SECONDS))
    if isinstance(found, UsageError):
        raise UsageError(found.message, cure=found.cure)
    return found


def _inventory(visit: Visit, vcenter: str) -> list[Item] | None:
    def read(server: Vcenter) -> list[Item]:
        from bob.vmware import sense

        return sense.inventory(server)

    return _ask(visit, vcenter, "inventory", read)


def vmware(
    visit: AsAuditor, vcenter: Name = "", q: Search = "", kind: Name = "", page: Number = 1
) -> Inventory:
    """The data centers, clusters, hosts, VMs, datastores and networks of a vCenter."""
    names, known, error = _names(visit), None, ""
    if vcenter := vcenter or next(iter(names), ""):
        try:
            known = _inventory(visit, vcenter)
        except UsageError as refusal:
            error = f"{refusal}. {refusal.cure}"
    found, paging = cut(items.search(known or (), q, kind), page)
    return Inventory(names, vcenter, None if known is None else found, paging, error)


def vmware_vm(visit: AsAuditor, vcenter: Name = "", vm: Name = "") -> VmwareVm:
    """A VM of a vCenter, with its snapshots and console links."""
    if (known := _inventory(visit, vcenter)) is None:
        raise Temporary("this data is not available yet")
    if (found := next((e for e in known if (e.id, e.kind) == (vm, items.VM)), None)) is None:
        raise NotFound("there is no such VM", cure="It may have been deleted.")
    from bob.vmware import sense

    return VmwareVm(vcenter, found, _ask(visit, vcenter, vm, partial(sense.details, vm=found)))


def vmware_import(
    visit: AsAuditor,
    vcenter: Name = "",
    q: Search = "",
    vm: Name = "",
    project: Name = "",
    mapping: Annotated[str, Query(alias="map", max_length=4096)] = "",
    snapshot: Name = "",
    new_macs: bool = False,
) -> ImportReport:
    """What will not work in an import of one VM, or of those that match `q`."""
    state, known = visit.state, _inventory(visit, vcenter)
    projects = {each.full_name: each.id for each in visit.need(state.projects).values()}
    page = ImportReport(vcenter, sorted(projects), None)
    if known is None:
        return page
    chosen = [each for each in items.search(known, q, items.VM) if vm in ("", each.id)]

    def read(server: Vcenter) -> list[report.Verdict]:
        from bob.vmware import planning

        cloud = planning.destination(state.cloud().api, owner)
        return planning.verdicts(server, known, chosen, choices, cloud)

    if not (owner := projects.get(project or "admin", "")):
        raise NotFound("there is no such project")
    try:
        choices = report.Choices(report.parse_map(mapping.splitlines()), snapshot, new_macs)
        report.check_count(len(chosen))
        key = *chosen, owner, mapping, snapshot, new_macs
        return replace(page, vms=_ask(visit, vcenter, key, read))
    except UsageError as refusal:
        return replace(page, error=f"{refusal}. {refusal.cure}")
