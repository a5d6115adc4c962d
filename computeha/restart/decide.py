"""Decides whether a crashed VM is restarted, moved or left off. Pure."""

from __future__ import annotations

from dataclasses import replace

from computeha.evacuation.facts import Call, Instance, Verb, VmState
from computeha.evacuation.plan import OURS
from computeha.evacuation.vm_evacuation import LATE_SECONDS
from computeha.restart.facts import Crash, Hosts, Recovery

WINDOW_SECONDS = 3600.0
MOVE_AT, GIVE_UP_AT = 3, 6  # crashes within the window
MOVE_SECONDS = 600.0  # a migration that could not begin by then is dropped
TRIES = 7  # restarts after one crash, with doubling pauses: about 17 minutes
KEPT_SECONDS = 86400.0


def observe(vm: str, known: Crash | None, hosts: Hosts, crashed_on: str, at: float) -> Crash | None:
    """Update a VM's crash record from the hosts' reports. None means keep no record."""
    if known and known.recovery is Recovery.DOWN:
        # A process does not yet mean recovery: it may die before Nova's reboot finishes.
        return replace(known, back=(known.back or at) if hosts.running(vm) else 0.0)
    if hosts.running(vm):
        recent = known and known.recovery is Recovery.RUNNING and at - known.at < KEPT_SECONDS
        return known if recent else None
    if known is None:
        return Crash(vm, crashed_on, (at,)) if crashed_on else None
    if crashed_on and known.recovery is Recovery.RUNNING:
        earlier = (each for each in known.times if at - each < WINDOW_SECONDS)
        return Crash(vm, crashed_on, (*earlier, at), known.name)
    over = known.recovery in (Recovery.RUNNING, Recovery.OFF) and not crashed_on
    return None if over and at - known.at >= KEPT_SECONDS else known


def wants_move(crash: Crash, at: float) -> bool:
    """Whether a VM that runs again has crashed so often that another host is worth a try."""
    due = crash.recovery is Recovery.RUNNING and len(crash.times) == MOVE_AT and not crash.moved
    return due and at - crash.back < MOVE_SECONDS


def decide(
    crash: Crash, found: Instance | None, hosts: Hosts, idle: float, at: float
) -> tuple[Crash | None, Call | None]:
    """Return the next record, and the call to make once it is saved.

    `found` is None if Nova knows no such VM. `hosts` must be newer than `found`. `idle` is the
    number of seconds, since our last call, for which Nova has shown no task for the VM.
    """
    if found is None:
        return None, None
    crash = replace(crash, name=found.vm.name)
    if crash.recovery is Recovery.DOWN and hosts.running(crash.vm):
        if found.vm.task or (found.vm.state is not VmState.ACTIVE and idle < LATE_SECONDS):
            return crash, None
        return replace(crash, recovery=Recovery.RUNNING, back=crash.back or at), None
    if found.vm.task:
        return crash, None
    if crash.recovery is not Recovery.RUNNING and (why := _stays_off(found)):
        return replace(crash, recovery=Recovery.OFF, why=why), None
    if found.host not in hosts.serving:
        return crash, None
    if wants_move(crash, at):
        if found.vm.state is not VmState.ACTIVE or hosts.running(crash.vm) != found.host:
            return crash, None
        return replace(crash, moved=True), Call(Verb.MIGRATE, crash.vm, crash.name)
    if crash.recovery is not Recovery.DOWN:
        return crash, None
    return _restart(crash, found, hosts, idle)


def _restart(crash: Crash, found: Instance, hosts: Hosts, idle: float) -> tuple[Crash, Call | None]:
    if found.vm.state is VmState.ERROR:  # after a failed migration, it may run on a silent host
        confirmed = crash.tries > 0 and found.host == crash.host
    else:
        confirmed = crash.vm in hosts.leases[found.host].crashed
    # A lease may be older than the end of Nova's last task.
    if (crash.tries or not confirmed) and idle < LATE_SECONDS * 2.0 ** max(crash.tries - 1, 0):
        return crash, None
    if not confirmed or found.vm.lock.startswith(OURS):
        why = "its state is unclear, so it was not restarted"
    elif len(crash.times) >= GIVE_UP_AT:
        why = f"it has crashed {len(crash.times)} times within an hour"
    elif crash.tries >= TRIES:
        why = "Nova failed to restart it"
    else:
        tried = replace(crash, host=found.host, tries=crash.tries + 1)
        return tried, Call(Verb.RESTART, crash.vm, crash.name)
    return replace(crash, recovery=Recovery.FAILED, why=why), None


def _stays_off(found: Instance) -> str:
    state = found.vm.state
    if found.opted_out:
        return "its metadata opts out of HA"
    if found.stopped_by_user:
        return "its owner has stopped it"
    if state not in (VmState.ACTIVE, VmState.STOPPED, VmState.ERROR):
        return "its owner has paused, rescued, resized or shelved it"
    return ""
