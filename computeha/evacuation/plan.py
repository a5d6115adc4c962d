"""Plans the next Nova calls to evacuate, live-migrate or restart a host's VMs. Pure."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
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
from computeha.evacuation.vm_evacuation import (
    ANSWER_SECONDS,
    LATE_SECONDS,
    Others,
    VmEvacuation,
    evacuations,
)
from computeha.model import UNSEEN, Lease, Stage, ending

WORKS = (Stage.MIGRATING, Stage.EVACUATING, Stage.FENCED, Stage.UNFENCING)
OURS = "bob: "  # prefix of our own reasons; a service that an operator disabled stays disabled
RESET_FIRST = (VmState.PAUSED, VmState.RESCUED)  # Nova evacuates them only from the state `error`
MOVABLE = (VmState.ACTIVE, VmState.STOPPED, VmState.ERROR, *RESET_FIRST)
# Nova queues these tasks even for a dead host, which starts the VM as soon as it is back, wherever
# the VM runs by then: the compute manager's `start_instance` starts it before checking its state.
QUEUED = ("powering-on", "unrescuing")
OFF = "it was shut off, and no other host accepts it"
AT_ONCE = 4  # concurrent evacuations per host; Nova has no limit of its own
FOLLOW_SECONDS = 60.0  # the longest that a VM waits for another one of its affinity group
ALIVE = (VmState.ACTIVE, VmState.PAUSED)
STARTS_AT_ONCE = 8
LEFT = (VmState.PAUSED, VmState.RESCUED, VmState.RESIZED)
OLD = (
    "the host is in service; restart its nova-compute once to clear a stale evacuation record in "
    "Nova (VMs that have moved back are briefly down)"
)
LOST = "it is down, and its owner must decide how to recover it"
REBOOTING = "reboot"  # prefix of Nova's reboot task states
PATIENT_TRIES = 3  # allows 75 s for a restart that is merely slow
REFUSALS = 8  # about ten minutes; then an operator must find out why the VM does not start
MIGRATE_AGAIN_SECONDS = 120.0  # after `REFUSALS` failed migrations: Nova keeps a record of each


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


def evacuate(
    progress: Progress,
    service: Service | None,
    evacuations: Iterable[VmEvacuation],
    reason: str,
    may_start: Callable[[str], bool] = lambda vm: True,
) -> Next:
    """Plan the next batch of evacuations from a dead host.

    Only called while there is proof that the old copies are dead, or that some cannot write.
    """
    if service is None:
        return unknown(progress)
    if first := shut(service, reason):
        return Next(replace(progress, said="marking the host as down in Nova"), first)
    tries, left, restart = dict(progress.tries), dict[str, str](), list(progress.restart)
    waiting, moving, due, locks = 0, list[VmEvacuation](), list[VmEvacuation](), list[Call]()
    held, placeless = 0, 0
    for each in evacuations:
        if each.tried or each.waits:
            tries[each.vm.id] = each.noted()
        if why := _was_off(each, progress) or stays(each):
            left[each.vm.id] = f"{each.vm.name}: {why}"
            if each.has_got_away and not each.waits and not each.vm.lock:
                locks.append(Call(Verb.LOCK, each.vm.id, OURS + why))
            continue
        waiting += 1
        placeless += each.was_refused
        if _should_run(each):
            restart.append(each.vm.id)
        if each.waits:
            moving.append(each)
        elif not may_start(each.vm.id):
            held += 1
        elif not each.rests:
            due.append(each)
    said = f"{waiting} VMs left to evacuate" if waiting else "every VM was evacuated"
    if held:
        said += f"; {held} wait for proof that the host is dead: they may have local disks"
    new = replace(
        progress,
        tries=tries,
        left=left,
        done=not (waiting or locks),
        unplaced=0 < waiting == placeless,
        said=said,
        restart=tuple(dict.fromkeys(restart)),
    )
    calls = (call for each in _next_batch(due, moving) for call in _calls(each))
    return Next(new, (*locks, *calls))


def _next_batch(due: Iterable[VmEvacuation], moving: Sequence[VmEvacuation]) -> list[VmEvacuation]:
    """Choose the VMs to evacuate now.

    An affinity group moves one VM at a time, as Nova's weigher counts only those that have arrived.
    """
    groups, batch = {each.vm.together for each in moving if each.waited < FOLLOW_SECONDS}, []
    for each in due:
        if not each.vm.together or each.vm.together not in groups:
            groups.add(each.vm.together)
            batch.append(each)
    return batch[: max(0, AT_ONCE - len(moving))]


def unknown(progress: Progress) -> Next:
    """Finish at once for a host unknown to Nova, since it has no VMs to wait for."""
    return Next(replace(progress, done=True, said=f"Nova knows no compute host {progress.node}"))


def stays(evacuation: VmEvacuation) -> str:
    """Return why the VM is not evacuated, or "" if it is."""
    vm = evacuation.vm
    if vm.unfit or vm.state not in MOVABLE:
        return vm.unfit or "Nova cannot evacuate it in its current state"
    if evacuation.waits:
        return ""
    if evacuation.place:
        return f"it is running on {evacuation.place}, but Nova does not know that"
    if evacuation.hangs:
        return evacuation.hangs
    if vm.task in QUEUED:
        return "it was evacuated to that host and starts when the host is back"
    if evacuation.others.home and evacuation.finds_no_place:
        return "no other host accepts it, so it restarts with its own host"
    return ""


def shut(service: Service, reason: str) -> tuple[Call, ...]:
    """Return the calls that force the service down and then disable it.

    The order matters: disabling a service that is not forced down waits a minute for its response.
    """
    down = () if service.forced_down else (Call(Verb.FORCE_DOWN, service.id),)
    shut = (Call(Verb.DISABLE, service.id, OURS + reason),) if service.enabled else ()
    return down + shut


def _calls(evacuation: VmEvacuation) -> tuple[Call, ...]:
    vm = evacuation.vm
    first = (Call(Verb.RESET, vm.id),) if vm.state in RESET_FIRST else ()
    target, tried = evacuation.only_target or evacuation.other_target, evacuation.next_try()
    return (*unlock(vm), *first, Call(Verb.EVACUATE, vm.id, vm.name, target, tried))


def _should_run(evacuation: VmEvacuation) -> bool:
    """Return whether the VM's state shows that it ran.

    After an attempt, a stopped VM may be in `error`, or briefly active. Any other state counts,
    because the attempt may date from an earlier failure of the host.
    """
    state = evacuation.vm.state
    unclear = evacuation.tried is not None and (state is VmState.ERROR or evacuation.waits)
    return state is not VmState.STOPPED and not unclear


def _was_off(evacuation: VmEvacuation, progress: Progress) -> str:
    """Return `OFF` for a stopped VM whose evacuation found no host, or "" otherwise.

    Nova sets such a VM to `error`, and evacuating it from that state would start it.
    """
    vm = evacuation.vm
    if vm.state is not VmState.ERROR or evacuation.waits or evacuation.has_got_away:
        return ""
    return OFF if vm.id in progress.tries and vm.id not in progress.restart else ""


def unlock(vm: Vm) -> tuple[Call, ...]:
    """Return the call that removes our lock, set while the VM ran without Nova's knowledge."""
    return (Call(Verb.UNLOCK, vm.id),) if vm.lock.startswith(OURS) else ()


def leave(
    progress: Progress,
    service: Service | None,
    evacuations: Sequence[VmEvacuation],
    reason: str,
    lease: Lease | None,
) -> Next:
    """Return the next call to live-migrate the VMs of a host that has a fault.

    The host must not be forced down in Nova, or it cannot be drained. VMs move one at a time, as in
    Nova itself, and failed ones are retried in turn. `lease` is the host's own, needed because a VM
    in Nova's `error` state may still be running.
    """
    if service is None:
        return unknown(progress)
    if service.enabled:
        said = "disabling the host in Nova"
        return Next(replace(progress, said=said), (Call(Verb.DISABLE, service.id, OURS + reason),))
    alive = [each for each in evacuations if each.vm.state in ALIVE]
    if not alive:
        runs = lease.vms if lease else ()
        left = sum(ending(each.vm.id) in runs for each in evacuations)
        said = f"live migration failed for {left} VMs" if left else "no VM is left on the host"
        return Next(replace(progress, done=not left, said=said))
    said = f"{len(alive)} VMs left to live-migrate"
    ran = (*progress.restart, *(each.vm.id for each in alive))
    new = replace(progress, done=False, said=said, restart=tuple(dict.fromkeys(ran)))
    if any(_is_moving(each) for each in alive):
        return Next(new)
    first = min(alive, key=lambda each: each.tried.count if each.tried else 0)
    if first.tried and first.tried.count >= REFUSALS and first.waited < MIGRATE_AGAIN_SECONDS:
        return Next(new)
    call = Call(Verb.MIGRATE, first.vm.id, first.vm.name, tried=first.next_try())
    return Next(new, (call,))


def _is_moving(evacuation: VmEvacuation) -> bool:
    """Return whether the VM is migrating, or a call without a record may still be in flight."""
    tried, moves = evacuation.tried, evacuation.moves
    if any(move.state is MoveState.UNDER_WAY for move in moves):
        return True
    traceless = tried is not None and not any(move.id > tried.after for move in moves)
    return traceless and evacuation.waited < ANSWER_SECONDS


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
    """Record the VMs that were running when the host died or killed them.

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
    restart = tuple(vm.id for vm in (*own, *late) if _ran(vm, progress))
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
