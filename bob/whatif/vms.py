"""Predicts a failure's effect on each VM. No I/O."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

from bob.census.vms import Vm
from bob.cloud import host_groups
from bob.state.view import ClusterView
from bob.whatif.facts import Facts
from bob.whatif.scenario import MGMT, Scenario
from computeha.evacuation import plan
from computeha.evacuation.facts import HostFacts, Progress, VmState
from computeha.evacuation.nova import LOCAL_DISK
from computeha.evacuation.vm_evacuation import Others, evacuations
from computeha.model import Isolation, Record, Stage
from inventory import NetworkName


class Outcome(enum.StrEnum):
    """What happens to a VM, ordered worst first."""

    NO_ROOM = "no-room"
    DOWN = "down"
    IMPAIRED = "impaired"
    RESTARTS = "restarts"
    MIGRATES = "migrates"
    STOPPED = "stopped"


@dataclass(frozen=True, slots=True)
class VmFate:
    """The predicted effect on one VM. `to` is its likely new host."""

    id: str
    name: str
    host: str
    outcome: Outcome
    to: str = ""
    reason: str = ""


class Scheduler:
    """A model of Nova's scheduler, which places each VM on the emptiest host that fits."""

    def __init__(self, facts: Facts, after: ClusterView) -> None:
        self._facts = facts
        self._free = {h: room for h, room in facts.hosts.free(facts.vms).items() if after.whole(h)}
        self._moved: dict[str, str] = {}
        self._most = [max(each) for each in zip((1, 1), *self._free.values(), strict=True)]
        self._weights = {host: self._weight(host) for host in self._free}

    def _weight(self, host: str) -> float:
        """Score a host like the sum of Nova's RAM and CPU weighers."""
        return float(
            sum(free / most for free, most in zip(self._free[host], self._most, strict=True))
        )

    def place(self, vm: Vm, outcome: Outcome) -> VmFate:
        """Reserve a host for the VM. The result has `outcome`, or `NO_ROOM` if none fits."""
        group, known = self._facts.hosts.groups.get(vm.id, {}), self._facts.vms.by_id
        others = (each for each in group.get("members", ()) if each != vm.id and each in known)
        taken = {self._moved.get(each, known[each].host) for each in others}
        roomy = [
            h for h, (mb, cores) in self._free.items() if mb >= vm.memory and cores >= vm.cores
        ]
        bound = host_groups.allowed(self._facts.hosts.host_groups, vm.project, vm.host_group)
        allowed = roomy = [host for host in roomy if bound is None or host in bound]
        note = vm.obstacle
        if taken and group["policy"] in ("affinity", "anti-affinity"):
            allowed = [h for h in roomy if (h in taken) == (group["policy"] == "affinity")]
        elif taken & self._free.keys() and group["policy"] == "soft-affinity":
            allowed = [host for host in roomy if host in taken]
            if not allowed:
                allowed, note = roomy, f"there is no room beside its group {group['name']}"
        if not allowed:
            full = "no host has room" if bound is None else "its host group has no room"
            why = f"its group {group['name']} allows no host" if roomy else full
            return VmFate(vm.id, vm.name, vm.host, Outcome.NO_ROOM, reason=why)
        host = self._moved[vm.id] = max(allowed, key=self._weights.__getitem__)
        self._free[host] = self._free[host].minus(vm.load)
        self._weights[host] = self._weight(host)
        return VmFate(vm.id, vm.name, vm.host, outcome, host, note)


def unfit(vm: Vm, facts: Facts) -> str:
    """Return why compute HA would not evacuate the VM, or "" if it would."""
    wanted = facts.view.cluster.compute_ha
    stored = vm.host in facts.healing.on_ceph or vm.host in facts.healing.on_nas
    shared = vm.from_volume or stored or (wanted and wanted.shared_disks)
    return vm.ha.unfit or ("" if shared else LOCAL_DISK)


def fates(
    facts: Facts,
    after: ClusterView,
    scenario: Scenario,
    records: Mapping[str, Record],
    obstacle: str,
    *,
    storage_stops: bool,
) -> Iterator[VmFate]:
    """Yield the outcome for each affected VM. `obstacle` is why none can be moved, if set."""
    scheduler = Scheduler(facts, after)
    for host, vms in sorted(facts.vms.by_host.items()):
        record = records.get(host, Record(host))
        if host in scenario.hosts and not obstacle and record.stage in plan.WORKS:
            yield from _leaving(vms, facts, scheduler, live=record.stage is Stage.MIGRATING)
            continue
        outcome, why = Outcome.DOWN, obstacle or record.held or "compute HA does not watch its host"
        off = host in scenario.hosts and (scenario.power or record.stage is Stage.EVACUATING)
        if not off and _fences_itself(host, facts, after):
            why = f"its host reaches no quorum, and fences itself; {why}"
        elif not off:
            outcome, why = Outcome.IMPAIRED, _impairment(host, facts, scenario, storage_stops)
        running = (vm for vm in vms if why and vm.ha.state is not VmState.STOPPED)
        yield from (VmFate(vm.id, vm.name, host, outcome, reason=why) for vm in running)


def _leaving(vms: list[Vm], facts: Facts, scheduler: Scheduler, *, live: bool) -> Iterator[VmFate]:
    """Place a host's VMs in compute HA's order, so that the same ones run out of room."""
    known = HostFacts(None, tuple(replace(vm.ha, unfit=unfit(vm, facts)) for vm in vms))
    for each in evacuations(Progress(""), known, {}, Others(frozenset(), {})):
        vm, stopped = facts.vms.by_id[each.vm.id], each.vm.state is VmState.STOPPED
        if live:
            if each.vm.state in plan.ALIVE:
                yield scheduler.place(vm, Outcome.MIGRATES)
            continue
        if why := plan.stays(each):
            fate = VmFate(vm.id, vm.name, vm.host, Outcome.DOWN, reason=why)
        else:
            fate = scheduler.place(vm, Outcome.RESTARTS)
        yield replace(fate, outcome=Outcome.STOPPED) if stopped else fate


def _fences_itself(host: str, facts: Facts, after: ClusterView) -> bool:
    lease, wanted = facts.healing.ha.leases.get(host), after.cluster.compute_ha
    heard = any(raft.leader and after.alive(host, net) for net, raft in after.consul.items())
    acts = wanted is not None and wanted.mode == "act"
    return acts and lease is not None and lease.isolation is Isolation.FENCE and not heard


def _impairment(host: str, facts: Facts, scenario: Scenario, storage_stops: bool) -> str:
    lease = facts.healing.ha.leases.get(host)
    lost = scenario.networks if host in scenario.hosts else frozenset()
    if NetworkName.STORAGE in lost or (storage_stops and host in facts.healing.on_ceph):
        return "it keeps running, but its shared disks hang"
    if (lease.uplink if lease else MGMT) in lost:
        return "it keeps running, but is unreachable"
    return "it keeps running, without project networks" if NetworkName.TENANT in lost else ""
