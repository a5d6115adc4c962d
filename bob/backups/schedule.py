"""A target's schedule, as `bob backups schedule` changes it. Pure."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from bob.backups import retention
from bob.backups.records import Status
from bob.durations import parse_seconds
from bob.state.routines import DAY, HOUR, WEEK, parse_offset

KEEP, KEEP_HOURLY, AT = "7d,4w,12m", {"h": 24}, "02:00"
FOREVER = "forever"


@dataclass(frozen=True)
class Change:
    """What is empty or None stays as it is. Periods are in seconds, and 0 is off."""

    period: int
    keep: str = ""
    at: str = ""
    limit: int | None = None
    drill_period: int | None = None
    drill_vms: int | None = None
    keep_deleted: str = ""


def changed(old: Status, change: Change, now: float) -> dict[str, Any]:
    """The new fields of the status. Raises `UsageError`."""
    period, drill_period = change.period, change.drill_period
    keep = retention.parse(change.keep) if change.keep else dict(old.keep or retention.parse(KEEP))
    if period == HOUR and period != old.period and not change.keep:
        keep = KEEP_HOURLY | keep
    if change.at:
        parse_offset(change.at, period or WEEK)
    in_week = parse_offset(change.at, WEEK) if change.at else _in_week(old)
    if drill_period is None:
        drill_period = old.drill_period if old.keep else WEEK
    return {
        "period": period,
        "offset": in_week % (period or 1),
        "in_week": in_week,
        "keep": keep,
        "limit": old.limit if change.limit is None else change.limit,
        "drill_period": drill_period,
        "drill_vms": change.drill_vms or old.drill_vms,
        "keep_deleted": _seconds(change.keep_deleted) if change.keep_deleted else old.keep_deleted,
        "since": old.since if old.period else now,
    }


def _in_week(status: Status) -> int:
    """An older Bob has stored only the offset into its period."""
    if status.in_week is not None:
        return status.in_week
    first, period = parse_offset(AT, WEEK), status.period or 1
    return first - first % period + status.offset if period in (HOUR, DAY, WEEK) else first


def _seconds(text: str) -> int:
    return 0 if text == FOREVER else parse_seconds(text, "--keep-deleted", "36500d")
