"""Rate limits, kept in the memory of one instance."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Hashable, Iterator, Mapping
from contextlib import contextmanager

from bob.durations import rounded
from bob.errors import Temporary

KEYS = 10_000


class TooMany(Temporary):
    """A rate or concurrency limit was reached; retry after `delay` seconds."""


class Limiter:
    """A sliding-window rate limiter over the last `seconds`."""

    def __init__(self, seconds: float, now: Callable[[], float] = time.monotonic) -> None:
        self._seconds, self._now = seconds, now
        self._attempts: dict[Hashable, list[float]] = {}
        self._lock = threading.Lock()

    def count(self, limits: Mapping[Hashable, int]) -> None:
        """Count one attempt for each key. Raises `TooMany` if any key is at its limit."""
        with self._lock:
            now, known = self._now(), self._attempts
            since = now - self._seconds
            recent = {key: [at for at in known.get(key, ()) if at > since] for key in limits}
            for key, attempts in recent.items():
                if len(attempts) >= limits[key]:
                    wait = attempts[0] - since
                    raise TooMany("too many attempts", cure=f"Wait {rounded(wait)}.", delay=wait)
            for key, attempts in recent.items():
                known.pop(key, None)
                known[key] = [*attempts, now]
            while len(known) > KEYS:
                del known[next(iter(known))]

    def forgive(self, limits: Mapping[Hashable, int]) -> None:
        """Remove the last counted attempt of each key."""
        with self._lock:
            for key in limits:
                del self._attempts.get(key, [])[-1:]


class Slots:
    """A concurrency limit, so that hanging calls cannot use up the threads that serve pages."""

    def __init__(self, count: int) -> None:
        self._free = threading.Semaphore(count)

    @contextmanager
    def taken(self) -> Iterator[None]:
        """Hold a slot for the duration of the block. Raises `TooMany` if none is free."""
        if not self._free.acquire(blocking=False):
            raise TooMany("the console is busy", cure="Try again in a moment.")
        try:
            yield
        finally:
            self._free.release()
