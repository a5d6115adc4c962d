"""Parses and formats durations and times.

Every time that an operator enters may end with a zone: UTC, Z, +02:00 or Europe/Berlin. Without
one, each option has its own default zone. Every time is printed with its zone.
"""

from __future__ import annotations

import re
import time as clock
from datetime import UTC, datetime, time, timedelta, tzinfo

from bob.errors import UsageError

UNITS = {"s": 1, "m": 60, "h": 3600, "d": 86400}
DURATION = re.compile(r"([1-9][0-9]{0,9})([smhd])")
NAMED_ZONE = re.compile(r"(.*[0-9]) +([A-Za-z][\w/+-]{0,63})")
WAYS = "a duration (90s, 30m, 2h, 1d), a time of day (14:30) or a time (2026-01-31T14:30)"


def parse_seconds(text: str, option: str = "--deadline", longest: str = "24h") -> int:
    """Parse a duration like "90s" or "10m" into seconds. Raises `UsageError`."""
    if not 0 < (seconds := _seconds(text)) <= _seconds(longest):
        raise UsageError(
            f"{option} {text!r} is not a duration of up to {longest}",
            cure="Write it like 90s, 10m or 1h.",
        )
    return seconds


def _seconds(text: str) -> int:
    found = DURATION.fullmatch(text)
    return int(found[1]) * UNITS[found[2]] if found else 0


def time_zone(name: str) -> tzinfo:
    """Look up a zone like Europe/Berlin. An empty or unknown name gives UTC."""
    from zoneinfo import ZoneInfo

    try:
        return ZoneInfo(name) if name else UTC
    except (KeyError, ValueError, OSError):
        return UTC


def split_zone(text: str) -> tuple[str, str]:
    """Split "14:30 Europe/Berlin" into the time and the zone's name, if any.

    Raises `UsageError` for an unknown zone.
    """
    if not (found := NAMED_ZONE.fullmatch(text.strip())):
        return text.strip(), ""
    if found[2].upper() in ("UTC", "Z"):
        return found[1], "UTC"
    if time_zone(found[2]) is UTC:
        raise UsageError(
            f"{text!r} is not a time: {found[2]!r} is not a time zone",
            cure="Write the zone like UTC or Europe/Berlin.",
        )
    return found[1], found[2]


def _datetime(text: str, default: tzinfo | None) -> datetime:
    """Parse an ISO 8601 date or time with an optional zone. Raises `ValueError`."""
    bare, zone = split_zone(text)
    found = datetime.fromisoformat(bare)
    return found.replace(tzinfo=found.tzinfo or (time_zone(zone) if zone else default))


def parse_since(text: str, now: float, option: str = "--since") -> float:
    """Parse `--since` into Unix time: a duration before `now`, or a time, by default in UTC."""
    if 0 < _seconds(text) <= _seconds("3650d"):
        return now - _seconds(text)
    try:
        return max(_datetime(text, UTC).timestamp(), 0.0)
    except ValueError:
        cure = "Write it like 10m, 2d or '2026-03-01 14:00'."
        raise UsageError(f"{option} {text!r} is not a time", cure=cure) from None


def parse_at(text: str, now: float, zone: str = "") -> float:
    """Parse `--at` into Unix time: a duration before `now`, or a time, by default in `zone`.

    A day, minute or second resolves to its end, and "" to infinity. Raises `UsageError`.
    """
    if not text:
        return float("inf")
    if DURATION.fullmatch(text):
        return now - parse_seconds(text, "--at", "36500d")
    bare, _ = split_zone(text)
    span = UNITS["d" if len(bare) <= len("2026-01-31") else "s" if bare[16:17] == ":" else "m"]
    try:
        return (_datetime(text, time_zone(zone)) + timedelta(seconds=span - 0.0005)).timestamp()
    except (ValueError, OverflowError):
        cure = "Write it like 2026-01-31, '2026-01-31 14:30' or 2d, or give a backup's id."
        raise UsageError(f"--at {text!r} is not a time", cure=cure) from None


def parse_until(text: str, now: datetime) -> datetime:
    """Parse `--until` into a future UTC time: a duration, a time of day, or a time.

    The default zone is that of `now`. Raises `UsageError`.
    """
    word = text.strip()
    try:
        if found := re.fullmatch(r"(\d+)\s*([smhd])", word):  # "30 m" is accepted here too
            until = now + timedelta(seconds=int(found[1]) * UNITS[found[2]])
        elif re.match(r"T?[0-9]{2}:", word):
            until = _next_time_of_day(word, now)
        else:
            until = _datetime(word, now.tzinfo)
        until = until.astimezone(UTC)
    except (ValueError, OverflowError):
        raise UsageError(f"--until {word}: not a time", cure=f"Give {WAYS}.") from None
    if until <= now:
        raise UsageError(f"--until {text}: that is in the past", cure=f"Give {WAYS}.")
    return until


def _next_time_of_day(text: str, now: datetime) -> datetime:
    bare, name = split_zone(text)
    wanted = time.fromisoformat(bare)
    zone = wanted.tzinfo or (time_zone(name) if name else now.tzinfo)
    today = datetime.combine(now.astimezone(zone), wanted, zone)
    return today if today > now else today + timedelta(days=1)


def rounded(seconds: float) -> str:
    """Format a duration in a single unit, like "45 s", "12 min" or "3 days"."""
    for unit, size in (("days", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{max(seconds, 0):.0f} s"


def elapsed(seconds: float) -> str:
    """Format a duration to the second, like "3 min 05 s"."""
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes} min {rest:02} s" if minutes else f"{rest} s"


def timestamp(unix: float, *, seconds: bool = True) -> str:
    """Format Unix time for operators, like "2026-01-31 14:30:05 UTC"."""
    return clock.strftime(f"%Y-%m-%d %H:%M{':%S' * seconds} UTC", clock.gmtime(unix))


def iso(unix: float) -> str:
    """Format Unix time for APIs, like "2026-01-31T14:30:05Z"."""
    return clock.strftime("%Y-%m-%dT%H:%M:%SZ", clock.gmtime(unix))
