"""The hosts, and one host."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

from bob.actions.users import NotFound
from bob.services.places import instances_on
from bob.state.status.view import AgentState, NodeStatus
from bob.state.view import IN_SERVICE, MEMBER, ClusterView
from bob.storage import report
from bob.updates.packages import Pending
from bob.web.views import vms
from bob.web.visit import AsAuditor, Visit

NAMED_VMS = 6


@dataclass(frozen=True)
class HostCard:
    """A host's summary; null means unknown. `disks` says for each OSD whether it is up."""

    name: str
    zone: str
    server: bool
    state: str
    networks: dict[str, str]
    disks: list[bool]
    cpu_percent: float | None
    memory_percent: float | None
    allocated_percent: float | None
    vms: int | None
    vm_names: list[str]
    updates: int | None
    reboot: bool


@dataclass(frozen=True)
class HostPage:
    """A host's details. `findings` are as in `bob doctor`."""

    host: HostCard
    findings: list[dict[str, object]]
    disks: list[report.DiskFacts]
    vms: list[vms.VmRow] | None
    services: list[str]
    updates: Pending | None


def _state(node: NodeStatus, view: ClusterView | None, troubled: set[str]) -> str:
    links = set(node.networks.values())
    spec, compute = (
        (view.specs.get(node.name), view.compute.get(node.name)) if view else (None, None)
    )
    if spec and spec.state != MEMBER:
        return spec.state
    if AgentState.ALIVE not in links:
        return "unknown" if links == {AgentState.UNKNOWN} else "down"
    if compute and compute.stage != IN_SERVICE:
        return compute.stage
    return "degraded" if len(links) > 1 or node.name in troubled else "up"


def cards(visit: Visit) -> list[HostCard]:
    """Build the host cards, unhealthy first. Without Nova, VM counts come from compute HA."""
    state = visit.state
    for each in (state.view, state.vms, state.hosts, state.load, state.records):
        each.get()
    health, view, known = visit.need(state.health), visit.read(state.view), visit.read(state.vms)
    offered, load, records = (
        visit.read(state.hosts),
        visit.read(state.load),
        visit.read(state.records),
    )
    troubled, disks, found = {line.place for line in health.diagnosis.bad}, defaultdict(list), []
    for disk in report.of_view(view).disks if view else ():
        disks[disk.node].append(disk.up)
    for node in health.status.nodes:
        name, how = node.name, _state(node, view, troubled)
        own = known.by_host.get(name, []) if known else []
        counted = view.compute[name].vms if view and name in view.compute else None
        capacity = offered.capacities.get(name) if offered and known else None
        used = (load or {}).get(name, {}) if how != "down" else {}
        pending = records.updates.get(name) if records else None
        found.append(
            HostCard(
                name,
                node.zone,
                node.server,
                how,
                {n.value: s.value for n, s in node.networks.items()},
                [up and how != "down" for up in disks[name]],
                used.get("cpu_percent"),
                used.get("memory_percent"),
                100 * sum(vm.memory for vm in own) / max(capacity.memory, 1) if capacity else None,
                len(own) if known else counted,
                [vm.name for vm in own[:NAMED_VMS]] if visit.user.reads_all else [],
                len(pending.packages) if pending and not pending.error else None,
                bool(pending and pending.disruption),
            )
        )
    return sorted(found, key=lambda each: (each.state != "down", each.state == "up"))


def hosts(visit: AsAuditor) -> list[HostCard]:
    """All hosts."""
    return cards(visit)


def host(visit: AsAuditor, host: str) -> HostPage:
    """One host with its findings, disks, VMs, services and pending updates."""
    state, card = visit.state, next((each for each in cards(visit) if each.name == host), None)
    if card is None:
        raise NotFound("there is no such host")
    view, known, records = state.view.value, state.vms.value, state.records.value
    lines = visit.need(state.health).diagnosis.lines
    return HostPage(
        card,
        [line.finding.as_json() for line in lines if line.place == host],
        [each for each in report.of_view(view).disks if each.node == host] if view else [],
        vms.rows(visit, known.by_host.get(host, ())) if known else None,
        sorted(instances_on(view, host)) if view else [],
        records.updates.get(host) if records else None,
    )
