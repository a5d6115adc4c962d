"""Schedules a weekly purge of long-deleted VMs from Nova's database."""

from __future__ import annotations

from collections.abc import Sequence

from bob.operations.duty import Action, Do, Memory, Submit
from bob.operations.record import Request
from bob.operations.step import LeaderContext
from bob.state.routines import WEEK, Routine
from bob.state.view import ClusterView

NAME, KIND, NOVA = "archive", "archive-vms", "nova"


def note_attempt(context: LeaderContext, now: float) -> None:
    """Record a purge attempt, so that the next one is due a week later."""
    Routine.change(context.records, NAME, lambda _: {"attempted": now})


class Archive:
    """Submits `archive-vms` weekly, starting a week after the robot first sees Nova."""

    name = NAME
    interval = 60.0

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if NOVA not in view.services or view.held or view.failing:
            return ()
        if (attempted := view.routines.get(NAME, {}).get("attempted")) is None:
            return (Do("schedule Nova's archiving", lambda it: note_attempt(it, view.now)),)
        if view.now - attempted < WEEK:
            return ()
        return (Submit(Request(KIND, NOVA), "a week has passed"),)


DUTY = Archive()
