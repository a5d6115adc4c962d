"""Polling with a deadline."""

from __future__ import annotations

import time
from collections.abc import Callable


def becomes_true(condition: Callable[[], object], seconds: float, interval: float = 0.1) -> bool:
    """Poll a condition, and return whether it held within `seconds`."""
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() >= deadline:
            return False
        time.sleep(interval)
    return True
