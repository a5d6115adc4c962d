"""What the leader does of its own accord: each duty judges a view and answers with actions.

A duty lives in a file of its own in `bob/<subject>/duties` and is found there; the module offers it
as `DUTY`.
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
"""What a duty remembers between two looks ("since when is n3 lost"). A new leader starts empty."""


@dataclass(frozen=True)
class Submit:
    """Have an operation carried out.

    It is recorded as a request of the robot, unless the same one is under way. A refusal (its scope
    is held, a guard stands) is logged and told; the duty simply asks again at its next look.
    """

    request: Request
    reason: str


@dataclass(frozen=True)
class Do:
    """Do something small at once: safe to repeat, a few seconds at most. `title` says what."""

    title: str
    act: Callable[[LeaderContext], None]
    notify: bool = False
    """It repairs a fault, so the alert targets hear of it."""


@dataclass(frozen=True)
class Say:
    """Tell people something, as long as the duty says so ("n3 is lost for 12 s of 60 s")."""

    text: str


Action = Submit | Do | Say


class Duty(Protocol):
    """One duty. Only the leader attends to it, and not while the robot is paused."""

    @property
    def name(self) -> str:
        """One word: for logs and metrics."""

    @property
    def interval(self) -> float:
        """Seconds between two looks; looks get fewer while no duty has anything to do or to say."""

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        """What to do now, the most important first. No I/O, no clock, no randomness.

        `now` are seconds of a monotonic clock (`view.now` is Unix time). What is put into `memory`
        is there at the next look. What `view` does not know must lead to no action.
        """


@cache
def duties() -> tuple[Duty, ...]:
    """All duties, by name. One that cannot be loaded must not stop the others: it is logged."""
    found: list[Duty] = []
    for name, module in plugins("duties").items():
        if name.startswith("_"):
            continue
        try:
            found.append(importlib.import_module(module).DUTY)
        except Exception as error:
            logs.get().error("BUG", duty=name, error=repr(error), exc_info=True)
    return tuple(sorted(found, key=lambda duty: duty.name))
