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
    """Until `delay` has passed."""


class Limiter:
    """Counts the attempts of the last `seconds`."""

    def __init__(self, seconds: float, now: Callable[[], float] = time.monotonic) -> None:
        self._seconds, self._now = seconds, now
        self._attempts: dict[Hashable, list[float]] = {}
        self._lock = threading.Lock()

    def count(self, limits: Mapping[Hashable, int]) -> None:
        """One attempt for each key. Raises `TooMany` if one of them is at its limit."""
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
        """The last attempt does not count."""
        with self._lock:
            for key in limits:
                del self._attempts.get(key, [])[-1:]


class Slots:
    """Keeps calls that may hang from taking the threads that the pages need."""

    def __init__(self, count: int) -> None:
        self._free = threading.Semaphore(count)

    @contextmanager
    def taken(self) -> Iterator[None]:
        """Raises `TooMany` if none is free."""
        if not self._free.acquire(blocking=False):
            raise TooMany("the console is busy", cure="Try again in a moment.")
        try:
            yield
        finally:
            self._free.release()
