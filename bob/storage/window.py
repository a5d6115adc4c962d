"""The daily window for rebalancing. Pure."""

from __future__ import annotations

from bob.errors import UsageError
from bob.state.routines import DAY, last_due, parse_offset
from bob.storage.record import Storage
from bob.storage.report import NEAR_FULL, Report

FLAG = "norebalance"  # with it, Ceph still backfills placement groups that are degraded


def parse(text: str) -> tuple[int, int]:
    """Parse HH:MM-HH:MM into seconds after midnight. Raises `UsageError`."""
    if len(ends := text.split("-")) == 2:
        start, end = (parse_offset(each.strip(), DAY) for each in ends)
        if start != end:
            return start, end
    raise UsageError(f"{text!r} is not a window", cure="Write it like 22:00-06:00, or: always")


def must_wait(storage: Storage, report: Report, now: float) -> bool:
    """Return whether data should stay in place for now.

    Never while replicas are missing, a disk is being drained, or one is nearly full.
    """
    if not storage.window or not any("remapped" in each for each in report.states):
        return False
    short = any(word in each for each in report.states for word in ("degraded", "undersized"))
    pressed = any((e.up and not e.taken) or e.used > NEAR_FULL * e.size for e in report.disks)
    opened, closed = (last_due(now, DAY, at, storage.window_zone) for at in parse(storage.window))
    return closed > opened and not (short or pressed or report.missing_copies or report.stopped)
