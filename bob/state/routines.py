"""The settings and last results of work that the robot does on a schedule. Times are UTC."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Self

from pydantic import BaseModel, ConfigDict

from bob.clients.consul import Consul, KvEntry
from bob.errors import UsageError
from bob.keys import ROUTINES
from bob.state.cluster_records import ClusterRecords

HOUR, DAY, WEEK = 3600, 86400, 7 * 86400
WEEKDAYS = ("thursday", "friday", "saturday", "sunday", "monday", "tuesday", "wednesday")
"""Unix time began on a Thursday."""


class Routine(BaseModel):
    """A document that both commands and the robot change."""

    model_config = ConfigDict(frozen=True, extra="allow")

    @classmethod
    def read(cls, consul: Consul, name: str) -> Self:
        """The defaults if there is none."""
        return cls._of(consul.kv.get(ROUTINES + name))

    @classmethod
    def change(
        cls, records: ClusterRecords, name: str, fields: Callable[[Self], Mapping[str, Any]]
    ) -> None:
        """Set the `fields` that follow from its present content."""

        def changed(entry: KvEntry | None) -> str:
            known = cls._of(entry)
            return known.model_copy(update=fields(known)).model_dump_json()

        records.change(ROUTINES + name, changed)

    @classmethod
    def _of(cls, entry: KvEntry | None) -> Self:
        return cls.model_validate_json(entry.value if entry else b"{}")


def parse_offset(text: str, period: int) -> int:
    """Seconds into the period, of "02:00", or "sun 02:00" for a week. Raises `UsageError`."""
    found = re.fullmatch(r"(?:([a-z]{3,9}) +)?([01]?[0-9]|2[0-3]):([0-5][0-9])", text.lower())
    days = [n for n, day in enumerate(WEEKDAYS) if found and day.startswith(found[1] or "sun")]
    if not found or not days or (found[1] and period != WEEK):
        example = "'sun 02:00'" if period == WEEK else "02:00"
        raise UsageError(f"{text!r} is not a valid time", cure=f"Write it like {example}, in UTC.")
    return (days[0] * DAY + int(found[2]) * HOUR + int(found[3]) * 60) % period


def describe(period: int, offset: int) -> str:
    """Like "every day at 02:00 UTC"."""
    if period == HOUR:
        return f"every hour at minute {offset // 60}"
    day = WEEKDAYS[offset // DAY].title() if period == WEEK else "day"
    return f"every {day} at {offset % DAY // HOUR:02}:{offset % HOUR // 60:02} UTC"


def last_due(now: float, period: int, offset: int) -> int:
    """The latest scheduled time up to `now`."""
    return int(now) - (int(now) - offset) % period
