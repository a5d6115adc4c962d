"""A cached value that one thread refreshes for all browsers, only while it is being requested."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass
from math import inf
from typing import Any, Generic, TypeVar

from bob import logs
from bob.errors import BobError, Temporary

T = TypeVar("T")
TICK_SECONDS, IDLE_SECONDS, RETRY_SECONDS, SLOW_SECONDS = 0.1, 20.0, 3.0, 10.0
LOADING, THREAD = "loading", "source: "
REST = 2  # pause after a read, as a multiple of its duration: polls a slow cluster less
READS: ContextVar[dict[Source[Any], object] | None] = ContextVar("reads", default=None)
"""Collects the sources that a request reads, each with its `stamp`."""


@dataclass(frozen=True)
class Gap:
    """Data that is missing or stale. If stale, `read` is the Unix time of the value shown."""

    what: str
    reason: str
    read: float | None


class Source(Generic[T]):
    """A value refreshed in the background every `seconds`, and whenever `trigger` changes.

    A failed read keeps the last `value`.
    """

    def __init__(
        self,
        what: str,
        read: Callable[[], T],
        seconds: float,
        trigger: Callable[[], object] | None = None,
    ) -> None:
        self.value: T | None = None
        self._what, self._read, self._seconds, self._trigger = what, read, seconds, trigger
        self._lock, self._tried = threading.Lock(), threading.Event()
        self._running, self._error = False, ""
        self._wanted = self._woken = -inf
        self._began, self._revision = inf, 0
        self._succeeded: float | None = None

    @property
    def idle(self) -> bool:
        """Whether polling has stopped because no browser has requested the value lately."""
        return not self._running

    def get(self, patience: float = 0.0) -> T | None:
        """Return the last value. After being idle, wait up to `patience` seconds for a read."""
        with self._lock:
            self._wanted = now = time.monotonic()
            if not self._running:
                self._running, self._woken = True, now
                self._tried.clear()
                threading.Thread(target=self._run, name=THREAD + self._what, daemon=True).start()
        self._tried.wait(max(0.0, self._woken + patience - now))
        if (reads := READS.get()) is not None:
            reads.setdefault(self, self.stamp())
        return self.value

    def stamp(self) -> object:
        """Return a value that changes with `value` and with the gap."""
        return self._revision, self.gap()

    def require(self, patience: float = 2 * SLOW_SECONDS) -> T:
        """Return an up-to-date value. Raises `Temporary` if it is missing or stale."""
        value, gap = self.get(patience), self.gap()
        if value is None or gap:
            raise Temporary(f"{self._what}: {gap and gap.reason}", cure="Try again later.")
        return value

    def gap(self) -> Gap | None:
        """Return why `value` is missing or stale, or None if it is current."""
        slow = time.monotonic() - self._began > SLOW_SECONDS
        waiting = "there is no response" if slow else "" if self._tried.is_set() else LOADING
        reason = self._error or waiting
        return Gap(self._what, reason, self._succeeded) if reason else None

    def _run(self) -> None:
        seen, due = object(), -inf
        while True:
            with self._lock:
                if time.monotonic() - self._wanted > IDLE_SECONDS:
                    self._running = False
                    return
            if (mark := self._trigger and self._trigger()) != seen or time.monotonic() >= due:
                seen, took = mark, self._refresh()
                due = time.monotonic() + (RETRY_SECONDS if self._error else self._seconds)
                time.sleep(min(REST * took, RETRY_SECONDS))
            time.sleep(
                TICK_SECONDS if self._trigger else min(1.0, max(0.0, due - time.monotonic()))
            )

    def _refresh(self) -> float:
        self._began = began = time.monotonic()
        try:
            before = self.value
            self.value, self._succeeded, self._error = self._read(), time.time(), ""
            self._revision += self.value != before
        except BobError as error:
            self._error = error.message
        except Exception as error:  # a bug in one source must not break the others
            if self._error != repr(error):
                logs.get().exception("BUG", source=self._what)
            self._error = repr(error)
        self._began = inf
        self._tried.set()
        return time.monotonic() - began
