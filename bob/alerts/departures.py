"""Tracks which warnings began when a host left, and are therefore blamed on it. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from bob.alerts import findings, members
from bob.alerts.facts import Facts
from bob.alerts.model import State
from bob.operations import record

SETTLE_SECONDS = 900.0  # Ceph marks an OSD out after 10 minutes


def track(state: State, facts: Facts, away: Mapping[str, float]) -> tuple[float, dict[str, float]]:
    """Return the next values of `State.departed` and `State.explained`."""
    if not away:
        return 0.0, {}
    absent = {host for host, returned in away.items() if not returned}
    left = any(state.away.get(host) != 0 for host in absent)
    draining = any(
        each.state is record.State.RUNNING and each.target in absent for each in facts.operations
    )
    departed = facts.now if left or draining or not state.departed else state.departed
    lines = filter(findings.is_lost_redundancy, facts.diagnosis.lines)
    present = {findings.id_of(line) for line in lines}
    explained = members.retained(state.explained, present, facts.now, SETTLE_SECONDS)
    if facts.now - departed < SETTLE_SECONDS:
        explained |= dict.fromkeys(sorted(present), 0.0)
    return departed, explained
