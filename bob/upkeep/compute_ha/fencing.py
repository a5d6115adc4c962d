"""Safety checks and outcomes of manual fencing and unfencing. Pure."""

from __future__ import annotations

from collections.abc import Iterator

from bob.errors import GuardRefused, PreflightRefused
from bob.operations.kind import SafetyCheck
from bob.upkeep.compute_ha.state import HaState
from computeha.config import Limits
from computeha.leader.situation import storm
from computeha.model import Record, Stage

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
