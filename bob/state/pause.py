"""The robot's pause: who requested it, why, and until when.

Stored in `bob/pause`; without that key there is no pause. A paused leader keeps its lock and keeps
observing the cluster, but starts no steps or duties.
"""

from __future__ import annotations

import datetime

from pydantic import BaseModel, ConfigDict

from bob.durations import parse_until as parse_until  # released under this module
from bob.durations import timestamp

RUNS_WHILE_PAUSED = "shutdown"
"""The one kind of operation that a pause does not stop: a UPS does not wait."""


class Pause(BaseModel):
    """A stored pause. `until` is in UTC; None means until an operator ends the pause."""

    model_config = ConfigDict(frozen=True, extra="ignore")

    who: str = ""
    why: str = ""
    until: datetime.datetime | None = None

    def in_force(self, now: float) -> bool:
        """Return whether the pause is in effect at `now` (Unix time in seconds)."""
        return self.until is None or now < self.until.timestamp()

    @property
    def sentence(self) -> str:
        """A summary such as `paused by ann@desk until 2026-01-31 14:30 UTC: switch upgrade`."""
        until = f" until {timestamp(self.until.timestamp(), seconds=False)}" if self.until else ""
        return f"paused by {self.who or 'an operator'}{until}" + (
            f": {self.why}" if self.why else ""
        )


def parse_pause(value: bytes) -> Pause:
    """Parse `bob/pause`. An unreadable value still pauses the robot, as that was its intent."""
    try:
        found = Pause.model_validate_json(value)
    except ValueError:
        return Pause(why="bob/pause cannot be read")
    if found.until and found.until.tzinfo is None:
        return found.model_copy(update={"until": found.until.replace(tzinfo=datetime.UTC)})
    return found
