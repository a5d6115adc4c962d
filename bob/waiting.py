"""Deadlines, and the only place where Bob sleeps.

Every wait of the product goes through `wait_for` or carries a `Deadline`, so nothing waits for ever
and tests can replace the clock.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, TypeVar

from bob.errors import BobError, DeadlinePassed

if TYPE_CHECKING:
    from concurrent.futures import Future

T = TypeVar("T")
NAP_SECONDS = 0.5
GROWTH = 1 / 20  # of the time waited so far: at most so late is a condition noticed


@dataclass(frozen=True)
class Clock:
    """Seconds of a monotonic clock and a way to let them pass."""

    now: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep


SYSTEM_CLOCK = Clock()


class Deadline:
    """A point in monotonic time, `seconds` from now."""

    def __init__(self, seconds: float, clock: Clock = SYSTEM_CLOCK) -> None:
        self.seconds = seconds
        self.clock = clock
        self._end = clock.now() + seconds

    def left(self) -> float:
        """Seconds that remain, never negative."""
        return max(0.0, self._end - self.clock.now())

    def passed(self) -> bool:
        """True when no time remains."""
        return self.left() == 0.0

    def renew(self) -> None:
        """Start the same time again: what is waited for has made progress."""
        self._end = self.clock.now() + self.seconds

    def again(self) -> Deadline:
        """As many seconds from now, for the next of several things that are waited for."""
        return Deadline(self.seconds, self.clock)


def sleep(seconds: float, clock: Clock = SYSTEM_CLOCK) -> None:
    """Let `seconds` pass: for back-off between attempts, never instead of a condition."""
    clock.sleep(seconds)


def wait_for(
    condition: Callable[[], T | None],
    *,
    what: str,
    deadline: Deadline | float,
    interval: float = 0.1,
    longest: float = 0.0,
    cure: str = "",
    meanwhile: Callable[[], object] | None = None,
    late: type[BobError] = DeadlinePassed,
) -> T:
    """Call `condition` until it returns something true, and return that.

    `what` completes the sentence "… did not happen: <what>". Raises `late` when the deadline (an
    object, or seconds from now) passes. `meanwhile` is called after each vain attempt, to tell for
    what one waits. The condition is always tried at least once
    and once more after the deadline, so a slow condition is not cut off just before it holds.
    With `longest`, the interval grows up to that as the wait goes on.
    """
    limit = deadline if isinstance(deadline, Deadline) else Deadline(deadline)
    began = limit.clock.now()
    while True:
        last = limit.passed()
        value = condition()
        if value:
            return value
        if last:
            raise late(f"timed out after {limit.seconds:.0f} s waiting for: {what}", cure=cure)
        if meanwhile is not None:
            meanwhile()
        pause = max(interval, min((limit.clock.now() - began) * GROWTH, longest))
        limit.clock.sleep(min(pause, max(limit.left(), 0.001)))


_awaited: list[Callable[[], Iterable[str]]] = []


@contextmanager
def awaiting(whom: Callable[[], Iterable[str]]) -> Iterator[None]:
    """While this lasts, `whom` tells for whom or what it takes: spinners show that."""
    _awaited.append(whom)
    try:
        yield
    finally:
        _awaited.remove(whom)


def awaited() -> tuple[str, ...]:
    """For whom or what this process waits now, each once."""
    return tuple(dict.fromkeys(name for whom in tuple(_awaited) for name in whom()))


def some_ended(running: Collection[Future[T]]) -> tuple[set[Future[T]], set[Future[T]]]:
    """Wait until one of some threads has ended: those that have, and those that run on.

    Ctrl-C ends it, whenever it comes: Python notes a signal and acts on it when its main thread
    runs next. One that arrives right before that thread falls asleep, or in another thread, does
    not wake it (signalmodule.c). So it sleeps in naps.
    """
    from concurrent.futures import FIRST_COMPLETED, wait  # few programs need it

    while True:
        ended, left = wait(running, NAP_SECONDS, FIRST_COMPLETED)
        if ended or not left:
            return ended, left
