"""Parses and formats durations and timestamps for operators."""

from __future__ import annotations

import re
import time

from bob.errors import UsageError

UNITS = {"s": 1, "m": 60, "h": 3600, "d": 86400}


def parse_seconds(text: str, option: str = "--deadline", longest: str = "24h") -> int:
    """Parse a duration like "90s" or "10m" into seconds. Raises `UsageError`."""
    if not 0 < (seconds := _seconds(text)) <= _seconds(longest):
        raise UsageError(
            f"{option} {text!r} is not a duration of up to {longest}",
            cure="Write it like 90s, 10m or 1h.",
        )
    return seconds


def _seconds(text: str) -> int:
    found = re.fullmatch(r"([1-9][0-9]{0,9})([smhd])", text)
    return int(found[1]) * UNITS[found[2]] if found else 0


def rounded(seconds: float) -> str:
    """Format a duration in a single unit, like "45 s", "12 min" or "3 days"."""
    for unit, size in (("days", 86400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{max(seconds, 0):.0f} s"


def timestamp(unix: float) -> str:
    """Format a Unix timestamp as a UTC date and time."""
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(unix))
