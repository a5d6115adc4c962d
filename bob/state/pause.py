"""The robot's pause: who requested it, why, and until when.

Stored in `bob/pause`; without that key there is no pause. A paused leader keeps its lock and keeps
observing the cluster, but starts no steps or duties.
"""

from __future__ import annotations

import datetime
import re

from pydantic import BaseModel, ConfigDict

from bob.errors import UsageError

DURATION = re.compile(r"(\d+)\s*([smhd])")
UNITS = {"s": "seconds", "m": "minutes", "h": "hours", "d": "days"}
WAYS = "a duration (90s, 30m, 2h, 1d), a time of day (14:30) or a time (2026-01-31T14:30)"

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
        until = f" until {self.until:%Y-%m-%d %H:%M} UTC" if self.until else ""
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


def parse_until(text: str, now: datetime.datetime) -> datetime.datetime:
    """Parse the value of `--until` into a UTC time. Raises `UsageError`.

    `now` is in the operator's time zone, which also applies to a time given without one.
    """
    word = text.strip()
    if match := DURATION.fullmatch(word):
        until = now + datetime.timedelta(**{UNITS[match[2]]: int(match[1])})
    else:
        until = _moment(word, now)
    if until <= now:
        raise UsageError(f"--until {text}: that is in the past", cure=f"Give {WAYS}.")
    return until.astimezone(datetime.UTC)


def _moment(word: str, now: datetime.datetime) -> datetime.datetime:
    try:
        if "-" not in word and ":" in word:
            today = datetime.datetime.combine(now, datetime.time.fromisoformat(word), now.tzinfo)
            return today if today > now else today + datetime.timedelta(days=1)
        found = datetime.datetime.fromisoformat(word)
    except ValueError:
        raise UsageError(f"--until {word}: not a time", cure=f"Give {WAYS}.") from None
    return found if found.tzinfo else found.replace(tzinfo=now.tzinfo)
