"""Applies the changes of `bob backups schedule` to a target's schedule. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import UTC
from typing import Any

from bob.backups import retention
from bob.backups.records import Policy, Schedule, Status
from bob.durations import parse_seconds, time_zone
from bob.errors import UsageError
from bob.state.routines import DAY, HOUR, WEEK, parse_offset

KEEP, KEEP_HOURLY, AT = "7d,4w,12m", {"h": 24}, "02:00"
FOREVER = "forever"
MONTH, MOST_POLICIES = 30 * DAY, 500


@dataclass(frozen=True)
class Change:
    """A schedule change. Empty or None means unchanged. Periods are in seconds; 0 is off."""

    period: int
    keep: str = ""
    at: str = ""
    limit: int | None = None
    drill_period: int | None = None
    drill_vms: int | None = None
    keep_deleted: str = ""
    verify_period: int | None = None
    parallel: int | None = None
    zone: str = ""


def changed(old: Status, change: Change, now: float) -> dict[str, Any]:
    """Return the status fields that result from a change. Raises `UsageError`."""
    if change.zone not in ("", "UTC") and time_zone(change.zone) is UTC:
        raise UsageError(f"{change.zone!r} is not a time zone", cure="Write it like Europe/Berlin.")
    if old.read_only or (old.copy_of and change.period):
        cure = "A copy takes bob backups schedule off, with --keep, --limit or --verify."
        raise UsageError("this target takes no backups of its own", cure=cure * bool(old.copy_of))
    drill_period, verify_period = change.drill_period, change.verify_period
    if drill_period is None:
        drill_period = old.drill_period if old.keep else WEEK
    if verify_period is None:
        verify_period = old.verify_period if old.keep or old.copy_of else verification(old.url)
    fields = _timed(old, change, now) | (
        {} if change.keep or not old.copy_of else {"keep": old.keep}
    )
    return fields | {
        "limit": old.limit if change.limit is None else change.limit,
        "drill_period": drill_period,
        "drill_vms": change.drill_vms or old.drill_vms,
        "keep_deleted": _seconds(change.keep_deleted) if change.keep_deleted else old.keep_deleted,
        "verify_period": verify_period,
        "parallel": change.parallel or old.parallel,
        "zone": old.zone if not change.zone else "" if change.zone == "UTC" else change.zone,
    }


def verification(url: str) -> int:
    """Return the default verification period: off for S3, where downloads cost money."""
    return 0 if url.startswith("s3") else MONTH


def with_policy(
    status: Status, ident: str, name: str, change: Change | None, now: float
) -> dict[str, Policy]:
    """Return the policies with one VM's or project's changed, or removed if `change` is None.

    A new policy inherits the target's time and retention. Raises `UsageError`.
    """
    others = {key: each for key, each in status.policies.items() if key != ident}
    if change is None:
        return others
    if not status.takes_backups:
        raise UsageError("this target takes no backups of its own")
    if change != Change(change.period, change.keep, change.at):
        raise UsageError("--vm and --project go only with --keep and --at")
    if len(others) >= MOST_POLICIES:
        cure = "Give projects a schedule instead of their VMs."
        raise UsageError(f"a target takes {MOST_POLICIES} schedules", cure=cure)
    old = status.policies.get(ident) or Policy(keep=status.keep, in_week=_in_week(status))
    return others | {ident: old.model_copy(update=_timed(old, change, now) | {"name": name[:80]})}


def _timed(old: Schedule, change: Change, now: float) -> dict[str, Any]:
    period = change.period
    keep = retention.parse(change.keep) if change.keep else dict(old.keep or retention.parse(KEEP))
    if period == HOUR and period != old.period and not change.keep:
        keep = KEEP_HOURLY | keep
    if change.at:
        parse_offset(change.at, period or WEEK)
    in_week = parse_offset(change.at, WEEK) if change.at else _in_week(old)
    return {
        "period": period,
        "offset": in_week % (period or 1),
        "in_week": in_week,
        "keep": keep,
        "since": old.since if old.period else now,
    }


def _in_week(status: Schedule) -> int:
    """Return the offset into the week. An older Bob stored only the offset into the period."""
    if status.in_week is not None:
        return status.in_week
    first, period = parse_offset(AT, WEEK), status.period or 1
    return first - first % period + status.offset if period in (HOUR, DAY, WEEK) else first


def _seconds(text: str) -> int:
    return 0 if text == FOREVER else parse_seconds(text, "--keep-deleted", "36500d")
