"""The settings and last results of work that the robot does on a schedule."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any, Self

from pydantic import BaseModel, ConfigDict

from bob.clients.consul import Consul, KvEntry
from bob.durations import time_zone, timestamp
from bob.errors import UsageError
from bob.keys import ROUTINES
from bob.state.cluster_records import ClusterRecords

HOUR, DAY, WEEK = 3600, 86400, 7 * 86400
WEEKDAYS = ("thursday", "friday", "saturday", "sunday", "monday", "tuesday", "wednesday")
"""Unix time began on a Thursday."""


class Routine(BaseModel):
    """Base class for a routine's KV document, which both commands and the robot update."""

    model_config = ConfigDict(frozen=True, extra="allow")

    @classmethod
    def read(cls, consul: Consul, name: str) -> Self:
        """Read the named routine, or return the defaults if it is not stored."""
        return cls._of(consul.kv.get(ROUTINES + name))

    @classmethod
    def change(
        cls, records: ClusterRecords, name: str, fields: Callable[[Self], Mapping[str, Any]]
    ) -> None:
        """Update the named routine with the values that `fields` computes from its content."""

        def changed(entry: KvEntry | None) -> str:
            known = cls._of(entry)
            return known.model_copy(update=fields(known)).model_dump_json()

        records.change(ROUTINES + name, changed)

    @classmethod
    def _of(cls, entry: KvEntry | None) -> Self:
        return cls.model_validate_json(entry.value if entry else b"{}")


def parse_offset(text: str, period: int) -> int:
    """Parse "02:00", or "sun 02:00" for a week, as seconds into `period`. Raises `UsageError`."""
    found = re.fullmatch(r"(?:([a-z]{3,9}) +)?([01]?[0-9]|2[0-3]):([0-5][0-9])", text.lower())
    days = [n for n, day in enumerate(WEEKDAYS) if found and day.startswith(found[1] or "sun")]
    if not found or not days or (found[1] and period != WEEK):
        example = "'sun 02:00'" if period == WEEK else "02:00"
        raise UsageError(f"{text!r} is not a valid time", cure=f"Write it like {example}.")
    return (days[0] * DAY + int(found[2]) * HOUR + int(found[3]) * 60) % period


def in_zone(unix: float, zone: str) -> str:
    """Format a Unix time like 2026-01-31 14:30:00+01:00, or with `timestamp` if `zone` is empty."""
    local = datetime.fromtimestamp(int(unix), time_zone(zone))
    return local.isoformat(" ") if zone else timestamp(unix)


def describe(period: int, offset: int, zone: str = "") -> str:
    """Describe a schedule, such as "every day at 02:00 UTC"."""
    if period == HOUR:
        return f"every hour at minute {offset // 60}"
    day = WEEKDAYS[offset // DAY].title() if period == WEEK else "day"
    return f"every {day} at {offset % DAY // HOUR:02}:{offset % HOUR // 60:02} {zone or 'UTC'}"


def last_due(now: float, period: int, offset: int, zone: str = "") -> int:
    """Return the latest scheduled time at or before `now`, by the wall clock of a time zone.

    A time that a DST change skips is due an hour later; a time that it repeats is due only once.
    """
    local = datetime.fromtimestamp(int(now), time_zone(zone))
    wall = int(local.replace(tzinfo=UTC).timestamp())
    since = (wall - offset) % period
    if period <= HOUR:
        return int(now) - since
    walls = (datetime.fromtimestamp(wall - since - n * period, UTC) for n in (-1, 0, 1))
    times = (int(each.replace(tzinfo=local.tzinfo).timestamp()) for each in walls)
    return next(each for each in times if each <= now)
