"""Defers replacing a failed host's OpenStack service instances while its VMs are down.

Starting them would compete with the evacuation for CPU. An instance waits only while another
instance of its service is healthy: see `after_evacuation` in jobs/shared/blocks.j2.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from bob.keys import EVACUATION_KEY
from bob.operations.duty import Action, Do, Memory, Say
from bob.operations.step import LeaderContext
from bob.state.view import ClusterView

INTERVAL = 2.0
LONGEST_SECONDS = 120.0  # a stuck evacuation must not cost the services their redundancy
EVACUATING = "evacuating"


class EvacuationFirst:
    """Sets and clears the flag that defers starts. `memory` holds when the VMs went down."""

    name = "evacuation-first"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        down = ", ".join(
            name
            for name, host in sorted(view.compute.items())
            if host.holds_vms and (view.gone(name) or host.stage == EVACUATING)
        )
        if not down:
            memory.clear()
        defer = bool(down) and now - memory.setdefault("since", now) < LONGEST_SECONDS
        waiting = f"new service instances wait for the evacuation of {down}"
        if defer != view.starts_deferred:
            title = waiting if defer else "start the instances that waited for an evacuation"
            return (Do(title, partial(_write, down if defer else None)),)
        return (Say(waiting),) if defer else ()


def _write(hosts: str | None, context: LeaderContext) -> None:
    context.records.put(EVACUATION_KEY, hosts)


DUTY = EvacuationFirst()
