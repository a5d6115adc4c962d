"""In-process locks between the robot's backup operations, which run as threads.

After a failover, the new leader's operations reacquire their claims, and the old leader's
subprocesses are interrupted.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from bob.errors import Permanent
from bob.waiting import Clock, Deadline

LOOK_SECONDS, LONG_SECONDS = 0.2, 2 * 86400.0
Key = tuple[object, ...]


class Busy(Permanent):
    """Another operation holds the claim."""


@dataclass(eq=False)
class _Claim:
    key: Key
    shared: bool
    urgent: bool
    held: bool = False


_LOCK = threading.Lock()
_CLAIMS: list[_Claim] = []


@contextmanager
def hold(
    key: Key,
    clock: Clock,
    busy: str,
    seconds: float = LONG_SECONDS,
    *,
    shared: bool = False,
    urgent: bool = False,
) -> Iterator[None]:
    """Claim `key` for the block. Raises `Busy` with the message `busy` after `seconds`.

    While an `urgent` claim waits, `is_wanted` tells the holder to give way.
    """
    own, limit = _Claim(key, shared, urgent), Deadline(seconds, clock)
    with _LOCK:
        _CLAIMS.append(own)
    try:
        while not _take(own):
            if limit.passed():
                raise Busy(busy, cure="Wait for it: bob op ls")
            clock.sleep(LOOK_SECONDS)
        yield
    finally:
        with _LOCK:
            _CLAIMS.remove(own)


def _take(own: _Claim) -> bool:
    with _LOCK:
        others = (each for each in _CLAIMS if each.held and each.key == own.key)
        own.held = all(own.shared and each.shared for each in others)
        return own.held


def is_wanted(key: Key) -> bool:
    """Return whether an urgent claim is waiting for `key`."""
    with _LOCK:
        return any(each.urgent and not each.held and each.key == key for each in _CLAIMS)


def held(*prefix: object) -> set[object]:
    """Return the last element of each claimed key that begins with `prefix`."""
    with _LOCK:
        return {each.key[-1] for each in _CLAIMS if each.held and each.key[:-1] == prefix}
