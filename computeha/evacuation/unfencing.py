"""Plans a host's return to service, and the restart of the VMs that stayed on it. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace

from computeha.evacuation.facts import (
    Call,
    HostFacts,
    MoveState,
    Next,
    Progress,
    Service,
    Task,
    Try,
    Verb,
    Vm,
    VmState,
)
from computeha.evacuation.leaving import OURS, REFUSALS, evacuate, unknown, unlock
from computeha.evacuation.vm_evacuation import (
    ANSWER_SECONDS,
    LATE_SECONDS,
    VmEvacuation,
)
from computeha.model import UNSEEN, ending

STARTS_AT_ONCE = 8
LEFT = (VmState.PAUSED, VmState.RESCUED, VmState.RESIZED)
OLD = (
    "the host is in service; restart its nova-compute once to clear a stale evacuation record in "
    "Nova (VMs that have moved back are briefly down)"
)
LOST = "it is down, and its owner must decide how to recover it"
REBOOTING = "reboot"  # prefix of Nova's reboot task states
PATIENT_TRIES = 3  # allows 75 s for a restart that is merely slow


def take_back(
    task: Task, progress: Progress, facts: HostFacts, evacuations: Sequence[VmEvacuation]
) -> Next:
    """Plan a healthy host's return to service and the restart of its remaining VMs.

    Those VMs are recorded first; only then is the host unfenced and nova-compute started. Nova
    lifts a force-down only after nova-compute has cleaned up the evacuated VMs. `evacuations`
    covers all VMs that Nova has assigned to the host.
    """
    service = facts.service
    if not progress.listed:
        return _list(task, progress, service, evacuations)
    if service is None:
        return unknown(progress)
    if not task.is_open:
        return Next(replace(progress, said="the host is about to start nova-compute"))
    if service.beat == progress.beat or not (service.up or service.forced_down):
        return Next(replace(progress, said="nova-compute has not reported yet"))
    if service.forced_down and _cleans_up(facts):
        return Next(replace(progress, said="nova-compute is cleaning up the evacuated VMs"))
    if calls := _serve(service):
        return Next(replace(progress, said="enabling the host in Nova"), calls)
    lease = task.leases.get(progress.node)
    if lease is None or UNSEEN in lease.vms:
        return Next(replace(progress, said="the host does not report which VMs are running"))
    runs = {each.vm.id for each in evacuations if ending(each.vm.id) in lease.vms}
    due = [
        each for each in evacuations if each.vm.id in progress.restart and each.vm.id not in runs
    ]
    found = _start(progress, due)
    old = {move.vm for move in facts.moves if not move.live and move.state is MoveState.UNDER_WAY}
    there = [each for each in evacuations if each.vm.id in runs]
    restarted = [each for each in there if each.vm.id in progress.restart]
    return _outlast(_await_starts(found, restarted), old, there)


def _await_starts(found: Next, there: Iterable[VmEvacuation]) -> Next:
    """Keep tracking the VMs whose restart Nova has not finished: their QEMU may still die."""
    starting = [
        each.vm.id
        for each in there
        if each.tried
        and each.tried.count
        and each.waited < ANSWER_SECONDS
        and (each.vm.task.startswith(REBOOTING) or each.vm.state is VmState.ERROR)
    ]
    if not starting:
        return found
    progress = found.progress
    said = f"{len(starting)} VMs are starting" if progress.done else progress.said
    new = replace(progress, restart=(*progress.restart, *starting), done=False, said=said)
    return replace(found, progress=new)


def _list(
    task: Task, progress: Progress, service: Service | None, evacuations: Sequence[VmEvacuation]
) -> Next:
    """Record the VMs that were running when the host died or killed them, unless stopped since.

    A VM that was moving may be running on its destination, so it starts there or nowhere.
    """
    dead = [] if task.is_open else list(evacuations)
    away = [each for each in dead if each.may_be_away]
    if away:
        moving = evacuate(progress, service, away, f"fenced: {task.record.reason}")
        if not moving.progress.done:
            return moving
        progress = replace(moving.progress, done=False)
    own = [each.vm for each in dead if each not in away]
    late = [each.vm for each in evacuations if task.is_open and _is_due(each, progress)]
    restart = tuple(vm.id for vm in (*own, *late) if _ran(vm, progress) and not vm.stopping)
    left = {vm.id: f"{vm.name}: {LOST}" for vm in own if vm.state in LEFT}
    beat = service.beat if service else ""
    said = f"{len(restart)} VMs restart with the host"
    left = {**progress.left, **left}
    new = replace(progress, listed=True, restart=restart, left=left, beat=beat, said=said)
    return Next(new)


def _is_due(evacuation: VmEvacuation, progress: Progress) -> bool:
    """Return whether the VM still awaits a restart from an earlier, interrupted unfencing."""
    return evacuation.vm.id in progress.restart and not evacuation.may_be_away


def _ran(vm: Vm, progress: Progress) -> bool:
    """Return whether the VM was running before the host failed.

    `error` is ambiguous: it is the state of a VM that kept running after a failed live migration,
    and also of a stopped VM whose evacuation found no host.
    """
    known = vm.id in progress.restart or vm.id not in progress.tries
    return vm.state is VmState.ACTIVE or (vm.state is VmState.ERROR and known)


def _start(progress: Progress, due: Sequence[VmEvacuation]) -> Next:
    """Plan the restart of these VMs on their own host.

    Nova may accept a call and fail later, so each VM is retried until it runs, up to `REFUSALS`
    times.
    """
    hopeless = [each for each in due if each.tried and each.tried.count >= REFUSALS]
    left = {each.vm.id: f"{each.vm.name}: Nova failed to start it" for each in hopeless}
    due = [each for each in due if each not in hopeless]
    said = f"{len(due)} VMs left to start" if due else "the host is back in service"
    new = replace(
        progress,
        restart=tuple(each.vm.id for each in due),
        done=not due,
        said=said,
        left={**progress.left, **left},
    )
    first = [each for each in due if not each.rests][:STARTS_AT_ONCE]
    return Next(new, tuple(call for each in first for call in _starting(each)))


def _starting(evacuation: VmEvacuation) -> tuple[Call, ...]:
    """The calls that restart the VM on its own host.

    If the host fails while it restarts a VM in the state `error`, nova-compute does not resume
    that task, and Nova refuses another restart until the state is reset.
    """
    vm, tried = evacuation.vm, evacuation.tried
    overdue = tried is not None and tried.count > PATIENT_TRIES
    stuck = overdue and vm.state is VmState.ERROR and vm.task.startswith(REBOOTING)
    reset = (Call(Verb.RESET, vm.id),) if stuck else ()
    return (*unlock(vm), *reset, Call(Verb.RESTART, vm.id, vm.name, tried=evacuation.next_try()))


def _outlast(found: Next, old: Collection[str], there: Iterable[VmEvacuation]) -> Next:
    """Keep VMs on the restart list while a stale evacuation record threatens them.

    On startup, nova-compute closes one record per VM. If another remains (`old`), its next startup
    destroys the VM if that is back on the host (`there`), and the VM must be started again.

    Such a VM is recorded with its own host as the target, and as failed once the record is closed,
    because the host may briefly keep reporting it as running.
    """
    progress, tries = found.progress, dict(found.progress.tries)
    kept = []
    for each in there:
        vm, tried = each.vm.id, each.tried or Try(0, 0)
        ends = tried.target == progress.node
        if each.vm.state is VmState.ACTIVE and vm in old:
            tries[vm] = replace(tried, target=progress.node, failed=False)
        elif ends and not tried.failed:
            tries[vm] = replace(tried, failed=True)
        elif not ends or each.waited >= LATE_SECONDS:
            continue
        kept.append(vm)
    if not (old or kept):
        return found
    said = OLD if old and progress.done else progress.said
    restart = tuple(dict.fromkeys((*progress.restart, *kept)))
    new = replace(progress, tries=tries, restart=restart, done=False, said=said)
    return replace(found, progress=new)


def _cleans_up(facts: HostFacts) -> bool:
    """Return whether an evacuation awaits cleanup, which blocks lifting the force-down."""
    return any(not move.live and move.state is MoveState.DONE for move in facts.moves)


def _serve(service: Service) -> tuple[Call, ...]:
    """Return the next call that lets Nova use the host, never undoing an operator's disable."""
    if service.forced_down:
        return (Call(Verb.FORCE_UP, service.id),)
    ours = not service.enabled and service.reason.startswith(OURS)
    return (Call(Verb.ENABLE, service.id),) if ours else ()
