"""Deadlines, and the only place where Bob sleeps.

Every wait goes through `wait_for` or has a `Deadline`, so that all waits are bounded and tests can
replace the clock.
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
GROWTH = 1 / 20  # poll interval as a share of the time waited so far


@dataclass(frozen=True)
class Clock:
    """A monotonic clock in seconds and its sleep function, replaceable in tests."""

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
        """Return the remaining seconds, never negative."""
        return max(0.0, self._end - self.clock.now())

    def passed(self) -> bool:
        """Whether the deadline has passed."""
        return self.left() == 0.0

    def renew(self) -> None:
        """Restart the timeout, typically because the awaited work has made progress."""
        self._end = self.clock.now() + self.seconds

    def again(self) -> Deadline:
        """Return a new deadline of the same length, starting now."""
        return Deadline(self.seconds, self.clock)


def sleep(seconds: float, clock: Clock = SYSTEM_CLOCK) -> None:
    """Sleep for `seconds`. Use for back-off between retries, never to wait for a condition."""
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
    """Poll `condition` until it returns a truthy value, and return that value.

    Raises `late` when `deadline` (a `Deadline`, or seconds from now) passes; `what` completes the
    message "timed out … waiting for: <what>". `meanwhile` is called after each failed attempt, for
    example to report progress. With `longest`, the interval gradually grows up to that value.

    The condition is always tried at least once, and once more after the deadline, so that a slow
    condition is not cut off just before it holds.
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
    """Register `whom`, which names what the block is waiting for, so that spinners show it."""
    _awaited.append(whom)
    try:
        yield
    finally:
        _awaited.remove(whom)


def awaited() -> tuple[str, ...]:
    """Return the names of everything this process is waiting for, without duplicates."""
    return tuple(dict.fromkeys(name for whom in tuple(_awaited) for name in whom()))


def some_ended(running: Collection[Future[T]]) -> tuple[set[Future[T]], set[Future[T]]]:
    """Wait until at least one future is done. Return the done and the pending futures.

    Waits in short slices so that Ctrl-C always interrupts it. Python handles a signal only when the
    main thread next runs, and a signal that arrives just before that thread blocks, or in another
    thread, does not wake it (signalmodule.c).
    """
    from concurrent.futures import FIRST_COMPLETED, wait  # few programs need it

    while True:
        ended, left = wait(running, NAP_SECONDS, FIRST_COMPLETED)
        if ended or not left:
            return ended, left
