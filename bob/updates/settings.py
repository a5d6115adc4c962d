"""What the operator has turned on, and when it last ran."""

from __future__ import annotations

from bob.state.routines import HOUR, WEEK, Routine, last_due

NAME = "updates"
SCOPE = "hosts"
"""Held by an update or by balancing."""


class Settings(Routine):
    """`window` is its start, in seconds into the week. `error` is why the last update ended."""

    window: int | None = None
    length: int = 4 * HOUR
    attempted: float = 0.0
    error: str = ""
    balance: bool = False
    unbalanced: bool = False

    def open_until(self, now: float) -> int | None:
        """The end of the window, if it is open and has had no update yet."""
        if self.window is None:
            return None
        start = last_due(now, WEEK, self.window)
        return start + self.length if self.attempted < start and now < start + self.length else None
