"""Duties: reconciliation rules that turn a view of the cluster into actions for the leader.

Each duty is a module in `bob/<subject>/duties` that exports `DUTY`, and is discovered
automatically.
"""

from __future__ import annotations

import importlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, Protocol

from bob import logs
from bob.operations.kind import plugins
from bob.operations.record import Request
from bob.operations.step import LeaderContext
from bob.state.view import ClusterView

Memory = dict[str, Any]
"""A duty's state between polls, such as when n3 was lost. Empty after a leader change."""


@dataclass(frozen=True)
class Submit:
    """Request an operation.

    The robot is recorded as the requester, unless the same operation is already in progress. A
    refusal (locked scope, failed safety check) is logged and reported, and the duty asks again on
    its next poll.
    """

    request: Request
    reason: str


@dataclass(frozen=True)
class Do:
    """Run a small action immediately. Must be idempotent and take a few seconds at most."""

    title: str
    act: Callable[[LeaderContext], None]
    notify: bool = False
    """Whether to notify the alert targets, because the action repairs a fault."""


@dataclass(frozen=True)
class Say:
    """Show a status message while the duty keeps returning it ("n3 is lost for 12 s of 60 s")."""

    text: str


Action = Submit | Do | Say


class Duty(Protocol):
    """A reconciliation rule. Runs only on the leader, and not while the robot is paused."""

    @property
    def name(self) -> str:
        """A one-word name for logs and metrics."""

    @property
    def interval(self) -> float:
        """Seconds between polls. Polling slows down while no duty returns any action."""

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        """Return the actions to take, most important first. No I/O, clock or randomness.

        `now` is in monotonic seconds (`view.now` is Unix time). `memory` persists until the next
        poll. Information missing from `view` must never cause an action.
        """


@cache
def duties() -> tuple[Duty, ...]:
    """Load all duties, sorted by name. A duty that fails to load is logged and skipped."""
    found: list[Duty] = []
    for name, module in plugins("duties").items():
        if name.startswith("_"):
            continue
        try:
            found.append(importlib.import_module(module).DUTY)
        except Exception as error:
            logs.get().error("BUG", duty=name, error=repr(error), exc_info=True)
    return tuple(sorted(found, key=lambda duty: duty.name))
