"""Decides which self-reported faults are specific to their hosts. Pure.

A fault that most hosts share has a common cause, so moving VMs would not help.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import replace

from bob.daemon.host_faults import STORAGE, SWITCH
from computeha.config import Action
from computeha.leader.network_state import LEASE_SECONDS, Heard
from computeha.leader.situation import HostState
from computeha.model import Phase

ACTIONS = {STORAGE: Action.FENCE, SWITCH: Action.MIGRATE}
"""VMs whose disks hang cannot migrate. With any other fault they still work, and are not fenced."""


def blamed(
    heard: Mapping[str, Heard], out_of_service: Collection[str], now: float
) -> dict[str, tuple[str, ...]]:
    """Return each host's faults, keeping only those where healthy hosts outnumber affected ones.

    For a host already out of service, one healthy host is enough to keep it there.
    """
    leases = {
        host: each.lease for host, each in heard.items() if now - each.moment <= LEASE_SECONDS
    }
    affected = Counter(fault for lease in leases.values() for fault in lease.faults)
    serving = [lease for lease in leases.values() if lease.phase is Phase.OPEN]
    witnesses = {
        fault: sum(it.storage_ok if fault == STORAGE else fault not in it.faults for it in serving)
        for fault in affected
    }
    return {
        host: tuple(
            fault
            for fault in lease.faults
            if witnesses[fault] > (0 if host in out_of_service else affected[fault])
        )
        for host, lease in leases.items()
        if lease.faults
    }


def with_faults(state: HostState, faults: tuple[str, ...]) -> HostState:
    """Add a host's faults to its state, unless a failed network already explains them."""
    if not faults or not state.well or state.action is not Action.NONE:
        return state
    action = next((action for fault, action in ACTIONS.items() if fault in faults), Action.NONE)
    why = f"{' and '.join(faults)} {'has' if len(faults) == 1 else 'have'} failed on this host"
    return replace(state, action=action, why=why, certain=False, faults=faults)
