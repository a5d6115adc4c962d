"""The settings and last results of automatic updates and balancing."""

from __future__ import annotations

from bob.state.routines import HOUR, WEEK, Routine, last_due

NAME = "updates"
SCOPE = "hosts"
"""The scope that an update or a balancing operation holds."""


class Settings(Routine):
    """The update schedule and balancing settings.

    `window` is the start of the update window, in seconds into the week in `zone`. `error` is why
    the last update failed or skipped hosts.
    """

    window: int | None = None
    zone: str = ""
    length: int = 4 * HOUR
    attempted: float = 0.0
    error: str = ""
    balance: bool = False
    by_load: bool = False
    unbalanced: bool = False

    def open_until(self, now: float) -> int | None:
        """Return the window's end if it is open and no update has been attempted in it."""
        if self.window is None:
            return None
        start = last_due(now, WEEK, self.window, self.zone)
        return start + self.length if self.attempted < start and now < start + self.length else None
