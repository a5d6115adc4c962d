"""Plans the next Nova calls to evacuate, live-migrate or restart a host's VMs. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from computeha.evacuation.facts import (
    HostFacts,
    MoveState,
    Next,
    Progress,
    Task,
    VmState,
)
from computeha.evacuation.leaving import (
    ALIVE,
    AT_ONCE,
    MOVABLE,
    OFF,
    OURS,
    QUEUED,
    REFUSALS,
    RESET_FIRST,
    evacuate,
    leave,
    shut,
    stays,
    unknown,
    unlock,
)
from computeha.evacuation.unfencing import LEFT, LOST, OLD, STARTS_AT_ONCE, take_back
from computeha.evacuation.vm_evacuation import (
    Others,
    evacuations,
)
from computeha.model import Stage

__all__ = [
    "ALIVE",
    "AT_ONCE",
    "LEFT",
    "LOST",
    "MOVABLE",
    "OFF",
    "OLD",
    "OURS",
    "QUEUED",
    "REFUSALS",
    "RESET_FIRST",
    "STARTS_AT_ONCE",
    "WORKS",
    "evacuate",
    "leave",
    "plan",
    "plan_ahead",
    "shut",
    "stays",
    "take_back",
    "unknown",
    "unlock",
]

WORKS = (Stage.MIGRATING, Stage.EVACUATING, Stage.FENCED, Stage.UNFENCING)


def plan(task: Task, progress: Progress, facts: HostFacts, waited: Mapping[str, float]) -> Next:
    """Plan the next calls for the host.

    `waited` has the seconds since we first saw each VM's latest attempt.
    """
    record = task.record
    home = record.stage is Stage.EVACUATING and task.is_back
    leases = {host: lease for host, lease in task.leases.items() if host != record.node}
    others = Others(task.dead - {record.node}, leases, home, task.silent - {record.node})
    leaving = list(evacuations(progress, facts, waited, others))
    cut_off = bool(task.cut_off) or task.ran is not None
    if record.stage in (Stage.EVACUATING, Stage.FENCED) and (task.proven or cut_off):
        reason = f"fenced: {record.reason}"
        free = {vm.id for vm in facts.vms if task.may_evacuate(vm)}
        return evacuate(progress, facts.service, leaving, reason, free.__contains__)
    if record.stage is Stage.MIGRATING:
        own = task.leases.get(record.node)
        return leave(progress, facts.service, leaving, record.reason, own)
    if record.stage is Stage.UNFENCING:
        return take_back(task, progress, facts, leaving)
    return Next(progress)


def plan_ahead(
    task: Task, progress: Progress, facts: HostFacts, waited: Mapping[str, float]
) -> Next:
    """Like `plan`, for facts that are older than the proof: only running, idle VMs are evacuated.

    Everything else waits for new facts: a VM may have been started, or have arrived, since.
    """
    if progress.tries or any(move.state is MoveState.UNDER_WAY for move in facts.moves):
        return Next(progress)
    idle = tuple(vm for vm in facts.vms if vm.state is VmState.ACTIVE and not vm.task)
    found = plan(task, progress, replace(facts, vms=idle), waited)
    return Next(replace(found.progress, done=False), found.calls) if idle else Next(progress)
