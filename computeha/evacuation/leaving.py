"""Plans the evacuation or live migration of a host's VMs. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from computeha.evacuation.facts import (
    Call,
    MoveState,
    Next,
    Progress,
    Service,
    Verb,
    Vm,
    VmState,
)
from computeha.evacuation.vm_evacuation import (
    ANSWER_SECONDS,
    VmEvacuation,
)
from computeha.model import Lease, ending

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
REFUSALS = 8  # about ten minutes; then an operator must find out why the VM does not start
MIGRATE_AGAIN_SECONDS = 120.0  # after `REFUSALS` failed migrations: Nova keeps a record of each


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
