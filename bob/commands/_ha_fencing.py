"""Checks and progress output for manually fencing or unfencing a host.

The compute HA leader does the work, and continues after Ctrl-C.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from rich.markup import escape

from bob import console
from bob.clients.consul.kv import leader_of
from bob.clients.http import Unreachable
from bob.commands._ha_status import HaState, below, records
from bob.errors import DeadlinePassed, GuardRefused, Permanent, PreflightRefused, Unfinished
from bob.keys import HA_EVACUATIONS, HA_HOSTS, HA_LEADER_KEY
from bob.operations.kind import SafetyCheck
from bob.waiting import Deadline, sleep
from computeha.config import Limits
from computeha.evacuation.facts import Progress
from computeha.leader.situation import storm
from computeha.model import Record, Stage

if TYPE_CHECKING:
    from bob.clients.consul import Consul

LONGEST = 24 * 3600.0  # longer than any evacuation
LOOK_SECONDS = 1.0  # poll interval for evacuation progress and loss of the leader
RETRY_SECONDS = 0.5
NOBODY = "there is no leader; it continues once one is elected"
STAY_DOWN = "vms-stay-down"
NOVA = "Nova"  # a problem reported by the leader blocks evacuation if it contains this word
BUSY = {
    Stage.FENCING: "there is no proof yet that its VMs are dead",
    Stage.EVACUATING: "its VMs are being evacuated",
}


def fence_done(host: str, state: HaState) -> str:
    """Return why fencing is unnecessary, or "" if it is needed."""
    record = state.record(host)
    return f"{host} is already fenced" if record.stage is Stage.FENCED and record.manual else ""


def fence_guards(host: str, state: HaState) -> Iterator[SafetyCheck]:
    """Yield the safety checks that fencing the host would fail.

    Raises `PreflightRefused` in observe mode, where the request would never be carried out.
    """
    if state.settings.mode == "observe":
        raise PreflightRefused(
            f"compute HA of {state.cluster} is in observe mode and fences no host",
            cure="Set `mode: act` under compute_ha in cluster.yaml, then: bob apply",
        )
    if reason := _nowhere(host, state):
        yield SafetyCheck(
            STAY_DOWN, f"the VMs of {host} would be killed and could not be evacuated: {reason}"
        )


def unfence_done(host: str, state: HaState) -> str:
    """Return why unfencing is unnecessary, or "" if it is needed.

    Raises `GuardRefused` during fencing or evacuation, when the host's VMs could end up running
    twice.
    """
    stage = state.record(host).stage
    if stage in BUSY:
        raise GuardRefused(
            f"{host} cannot be unfenced now: {BUSY[stage]}",
            cure=f"Wait until it is fenced: bob ha explain {host}",
        )
    return "" if stage in (Stage.FENCED, Stage.UNFENCING) else f"{host} is not fenced"


def outcome(fence: bool, record: Record, was_manual: bool) -> str | None:
    """Return "" if the request succeeded, the reason if it failed, or None while in progress.

    `was_manual` means that the leader had already picked up the request.
    """
    if fence:
        if record.manual:
            return "" if record.stage is Stage.FENCED else None
        return f"it was unfenced again: {record.reason}" if was_manual else None
    if record.stage in BUSY:
        return f"it has failed again: {record.reason}"
    return None if record.stage in (Stage.FENCED, Stage.UNFENCING) else ""


def _nowhere(host: str, state: HaState) -> str:
    """Return why the host's VMs could not be evacuated, or "" if they could."""
    # Skip the pause notice, whose free-text reason may also mention Nova.
    missing = (one for one in state.missing if one != state.paused)
    if trouble := next((one for one in missing if NOVA in one), ""):
        return trouble
    others = set(state.hosts) - {host} - state.away
    if not any(state.record(other).stage is Stage.IN_SERVICE for other in others):
        return "no other host is in service"
    limits = Limits(state.settings.host_limit, state.settings.max_percent, state.settings.window)
    lost = {other for other in others if state.said.get(other, {}).get("lost")}
    return storm(host, lost, len(state.hosts), limits)


def follow(consul: Consul, host: str, *, fence: bool, timeout: float | None = None) -> Record:
    """Print progress until the request is complete, then return the host's record.

    Raises `Permanent` if the request fails, `Unfinished` on Ctrl-C, and `DeadlinePassed` after
    `timeout` seconds. In the last two cases the leader continues.
    """
    deadline = Deadline(LONGEST if timeout is None else timeout)
    index, told, taken_up = 0, "", False
    try:
        while True:
            try:
                record, sentence, index = _look(consul, host, index, deadline)
            except Unreachable as error:
                sentence, index = f"Consul is not responding: {error}", 0
                sleep(RETRY_SECONDS, deadline.clock)
            else:
                end = outcome(fence, record, taken_up)
                taken_up = taken_up or record.manual
                if end == "":
                    return record
                if end:
                    raise Permanent(f"{host}: {end}", cure=f"See: bob ha explain {host}")
            if sentence != told:
                console.err.print(escape(f"{host}: {sentence}"))
                told = sentence
            if deadline.passed():
                raise DeadlinePassed(
                    f"{host} has not reached that state after {deadline.seconds:.0f} s: {sentence}",
                    cure=f"The leader continues. Check again with: bob ha explain {host}",
                )
    except KeyboardInterrupt:
        raise unfinished(host) from None


def unfinished(host: str) -> Unfinished:
    """Build the error for a request that is recorded but not yet complete."""
    return Unfinished(
        f"the request for {host} is recorded but not finished; the leader continues",
        cure=f"Check again with: bob ha explain {host}",
    )


def _look(consul: Consul, host: str, index: int, deadline: Deadline) -> tuple[Record, str, int]:
    """Long-poll the host's record, and return it with a status line and the Consul index."""
    wait = max(0.01, min(LOOK_SECONDS, deadline.left()))
    read = consul.kv.read(HA_HOSTS + host, index=index, wait=wait)
    record = records([read.value] if read.value else []).get(host, Record(host))
    if not leader_of(consul.kv.get(HA_LEADER_KEY)):
        return record, NOBODY, read.index
    entry = consul.kv.get(HA_EVACUATIONS + host)
    progress = below(Progress, HA_EVACUATIONS, [entry] if entry else []).get(host)
    said = progress.said if progress and progress.is_for(record) else ""
    now = "" if record.stage is Stage.IN_SERVICE else record.held or said or record.reason
    return record, f"{record.stage}: {now}" if now else record.stage, read.index
