"""Processes subjects in parallel, so that a large or broken one does not delay the others."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

from bob.errors import BobError
from bob.operations.once import INTERRUPTIONS

T = TypeVar("T")
MOST_NAMED = 5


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


def summary(failures: list[str]) -> str:
    """Join the first few failures, and count the others."""
    more = [f"and {len(failures) - MOST_NAMED} more"] if failures[MOST_NAMED:] else []
    return "; ".join(failures[:MOST_NAMED] + more)
