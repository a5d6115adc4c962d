"""Validates line protocol up front, since a write is acknowledged before any store sees it."""

from __future__ import annotations

import re

from sidecars.runtime.influx import NANOSECONDS

PRECISIONS = {
    "n": 1,
    "ns": 1,
    "u": 10**3,
    "us": 10**3,
    "ms": 10**6,
    "s": NANOSECONDS,
    "m": 60 * NANOSECONDS,
    "h": 3600 * NANOSECONDS,
}
LINE_BYTES = 65535
AHEAD = 86400 * NANOSECONDS  # points far in the future would each create a shard

_ESCAPE = rb"(?:\\[,= ]|\\+[^,= \\\n])"
_NAME = rb"(?![,= \n])[^,= \\\n]*(?:" + _ESCAPE + rb"[^,= \\\n]*)*"
_MEASUREMENT = rb"(?![#,\s])[^, \\\n]*(?:" + _ESCAPE + rb"[^, \\\n]*)*"
_VALUE = (
    rb"(?:-?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?|-?\d{1,19}i|[tT](?:rue)?|[fF](?:alse)?"
    rb'|TRUE|FALSE|"[^"\\]*(?:\\[\s\S][^"\\]*)*")'
)
_FIELD = _NAME + b"=" + _VALUE
_POINT = re.compile(
    b"("
    + _MEASUREMENT
    + b"(?:,"
    + _NAME
    + b"="
    + _NAME
    + b")* +"
    + _FIELD
    + b"(?:,"
    + _FIELD
    + rb")*)(?: +(\d{1,19}))? *\r?\n"
)
_SKIPPED = re.compile(rb"\s+|#[^\n]*")


def normalize(body: bytes, precision: str, now: int) -> bytes:
    """Validate the points and give each a nanosecond timestamp, so that all stores agree.

    Raises `ValueError` for invalid input.
    """
    if precision not in PRECISIONS:
        raise ValueError(f"unknown precision; use one of {', '.join(PRECISIONS)}")
    body.decode()
    body, unit, position, points = body + b"\n", PRECISIONS[precision], 0, []

    def invalid(why: str) -> ValueError:
        number = body.count(b"\n", 0, position) + 1
        return ValueError(f"unable to parse line {number}: {why}; nothing was written")

    while position < len(body):
        if found := _POINT.match(body, position, position + LINE_BYTES):
            time = int(found[2]) * unit if found[2] else now
            if time > now + AHEAD:
                raise invalid("it is more than a day in the future; check the precision")
            points.append(b"%b %d\n" % (found[1], time))
        elif not (found := _SKIPPED.match(body, position)):
            raise invalid("expected MEASUREMENT[,TAG=TEXT] FIELD=VALUE [TIME], of up to 64 KiB")
        position = found.end()
    return b"".join(points)
