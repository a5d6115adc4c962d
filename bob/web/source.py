"""One kind of data, read by one thread for all browsers, and only while one of them asks for it."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Generic, TypeVar

from bob import logs
from bob.errors import BobError, Temporary

T = TypeVar("T")
TICK_SECONDS, IDLE_SECONDS, RETRY_SECONDS, SLOW_SECONDS = 0.1, 20.0, 3.0, 10.0
LOADING, THREAD = "loading", "source: "
REST = 2  # times as long as a read took: a slow cluster is asked less often


@dataclass(frozen=True)
class Gap:
    """Data that is missing, or stale: then `read` is the Unix time of what is shown instead."""

    what: str
    reason: str
    read: float | None


class Source(Generic[T]):
    """Reads every `seconds`, and when `trigger` changes. A failed read keeps the last `value`."""

    def __init__(
        self,
        what: str,
        read: Callable[[], T],
        seconds: float,
        trigger: Callable[[], object] = lambda: None,
    ) -> None:
        self.value: T | None = None
        self._what, self._read, self._seconds, self._trigger = what, read, seconds, trigger
        self._lock, self._tried = threading.Lock(), threading.Event()
        self._running, self._error = False, ""
        self._wanted = self._woken = -inf
        self._began = inf
        self._succeeded: float | None = None

    @property
    def idle(self) -> bool:
        """No browser has asked for a while."""
        return not self._running

    def get(self, patience: float = 0.0) -> T | None:
        """The last value. A source that was idle gets so many seconds for its first read."""
        with self._lock:
            self._wanted = now = time.monotonic()
            if not self._running:
                self._running, self._woken = True, now
                self._tried.clear()
                threading.Thread(target=self._run, name=THREAD + self._what, daemon=True).start()
        self._tried.wait(max(0.0, self._woken + patience - now))
        return self.value

    def require(self, patience: float = 2 * SLOW_SECONDS) -> T:
        """A value that is current. Raises `Temporary`."""
        value, gap = self.get(patience), self.gap()
        if value is None or gap:
            raise Temporary(f"{self._what}: {gap and gap.reason}", cure="Try again later.")
        return value

    def gap(self) -> Gap | None:
        """Why `value` is not current."""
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
            if (mark := self._trigger()) != seen or time.monotonic() >= due:
                seen, took = mark, self._refresh()
                due = time.monotonic() + (RETRY_SECONDS if self._error else self._seconds)
                time.sleep(min(REST * took, RETRY_SECONDS))
            time.sleep(TICK_SECONDS)

    def _refresh(self) -> float:
        self._began = began = time.monotonic()
        try:
            self.value, self._succeeded, self._error = self._read(), time.time(), ""
        except BobError as error:
            self._error = error.message
        except Exception as error:  # one source must not take the others along
            if self._error != repr(error):
                logs.get().exception("BUG", source=self._what)
            self._error = repr(error)
        self._began = inf
        self._tried.set()
        return time.monotonic() - began
