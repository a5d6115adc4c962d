"""Processes subjects in parallel, so that a large or broken one does not delay the others."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from bob.clients.http import Unreachable
from bob.errors import BobError
from bob.operations.once import INTERRUPTIONS
from bob.waiting import Clock, Deadline

T = TypeVar("T")
MOST_NAMED = 5
FAILOVER_SECONDS, RETRY_SECONDS = 300.0, 20.0


def each(work: Callable[[T], object], items: Iterable[T], workers: int) -> list[tuple[T, BobError]]:
    """Run `work` on the items in a thread pool, in order; return the failures.

    After an interruption or an unexpected exception, no further item starts, and the exception is
    raised once the running items have finished.
    """
    stopped: list[BaseException] = []

    def attempt(item: T) -> tuple[T, BobError] | None:
        try:
            if not stopped:
                work(item)
        except Exception as error:
            if isinstance(error, BobError) and not isinstance(error, INTERRUPTIONS):
                return item, error.with_traceback(None)
            stopped.append(error)
        return None

    with ThreadPoolExecutor(workers, "backup") as threads:
        failed = list(filter(None, threads.map(attempt, items)))
    if stopped:
        raise stopped[0]
    return failed


def through_failover(
    work: Callable[[T], object], items: Iterable[T], workers: int, clock: Clock
) -> list[tuple[T, BobError]]:
    """Like `each`, but then retry the items for which an API was unreachable, for a few minutes."""
    failed = each(work, items, workers)
    deadline = Deadline(FAILOVER_SECONDS, clock)
    while not deadline.passed():
        if not (again := [item for item, error in failed if isinstance(error, Unreachable)]):
            break
        clock.sleep(RETRY_SECONDS)
        failed = [one for one in failed if not isinstance(one[1], Unreachable)]
        failed += each(work, again, workers)
    return failed


def summary(failures: list[str]) -> str:
    """Join the first few failures, and count the others."""
    more = [f"and {len(failures) - MOST_NAMED} more"] if failures[MOST_NAMED:] else []
    return "; ".join(failures[:MOST_NAMED] + more)
