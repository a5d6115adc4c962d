"""Which backups are incremental, and which have expired. Pure."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Iterable, Mapping, Sequence

from bob.backups.catalog import Backup, Catalog, Part, Stream, time_of
from bob.errors import UsageError

PERIODS = {"h": "%Y%m%d%H", "d": "%Y%m%d", "w": "%G%V", "m": "%Y%m", "y": "%Y"}
LONGEST_CHAIN = 60
OUR_STREAM = re.compile(r".+\.[0-9A-Z]{26}")


def parse(text: str) -> dict[str, int]:
    """Of "7d,4w,12m". Raises `UsageError`."""
    found = [re.fullmatch(r" *([1-9][0-9]{0,2})([hdwmy]) *", word) for word in text.split(",")]
    keep = {each[2]: int(each[1]) for each in found if each}
    if len(keep) != len(found) or sum(keep.values()) > 500:
        raise UsageError(
            f"--keep {text!r} is not valid",
            cure="Give up to 500 hours, days, weeks, months and years in all, like 7d,4w,12m.",
        )
    return keep


def period(unit: str, moment: float) -> str:
    """These names sort by time."""
    return time.strftime(PERIODS[unit], time.gmtime(moment))


def extends(catalog: Catalog, base: Part, now: float) -> bool:
    """A chain begins with each month, so that a monthly backup needs no daily ones."""
    chain = catalog.present(base)
    if not chain or chain[0].base or len(chain) >= LONGEST_CHAIN:
        return False
    return period("m", time_of(chain[0].name.rpartition(".")[2])) == period("m", now)


def expired(
    catalog: Catalog, keep: Mapping[str, int], damaged: Collection[str],
    deleted: Collection[str] = (),
) -> list[Backup]:  # fmt: skip
    """The scheduled backups that are not the first of a kept period, and have a good successor.

    Only periods with a backup count, so neither a long outage nor a wrong clock expires any. A
    damaged backup stays as long as a good one would, and the next good one stays with it. Of the
    subjects in `deleted`, all scheduled backups expire.
    """
    times = {_due(each) for each in catalog.backups if each.scheduled}
    recent = {u: set(sorted({period(u, t) for t in times})[-n:]) for u, n in keep.items()}

    def firsts(backups: Sequence[Backup]) -> set[str]:
        periods = ((unit, period(unit, _due(b)), b) for b in reversed(backups) for unit in keep)
        return {*{(u, p): b.id for u, p, b in periods if b.scheduled and p in recent[u]}.values()}

    found = []
    for subject, history in catalog.history.items() if keep else ():
        good = [each for each in history if each.id not in damaged and catalog.is_complete(each)]
        kept = firsts(history) | firsts(good)
        older = [each for each in history if good and each.id < good[-1].id and each.id not in kept]
        found += [each for each in (history if subject in deleted else older) if each.scheduled]
    return found


def _due(backup: Backup) -> float:
    """A run's backups share their period, also if it lasts past midnight."""
    return backup.run or backup.time


def absences(
    known: Mapping[str, int], backed_up: Iterable[str], existing: Collection[str], seconds: int
) -> dict[str, int]:
    """For how long each deleted subject has been gone, after one more period of `seconds`.

    Scheduled runs count it, and not the clock, which may jump.
    """
    return {each: known.get(each, -seconds) + seconds for each in backed_up if each not in existing}


def unused(catalog: Catalog, removed: Collection[str]) -> list[Stream]:
    """The streams that no other backup needs, also those of interrupted ones."""
    parts = (part for each in catalog.backups if each.id not in removed for part in each.parts)
    needed = {stream.name for part in parts for stream in catalog.present(part)}
    ours = (each for each in catalog.streams.values() if OUR_STREAM.fullmatch(each.name))
    return [each for each in ours if each.name not in needed]
