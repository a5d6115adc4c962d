"""Which backups are incremental, and which have expired. Pure."""

from __future__ import annotations

import re
import time
from collections.abc import Collection, Mapping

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


def expired(catalog: Catalog, keep: Mapping[str, int], damaged: Collection[str]) -> list[Backup]:
    """The scheduled backups that are not the first of a kept period, and have a good successor.

    Only periods with a backup count, so neither a long outage nor a wrong clock expires any.
    """
    times = [each.time for each in catalog.backups if each.scheduled]
    recent = {u: set(sorted({period(u, t) for t in times})[-n:]) for u, n in keep.items()}
    found = []
    for history in catalog.history.values() if keep else ():
        good = [each for each in history if each.id not in damaged and catalog.is_complete(each)]
        firsts = {
            (unit, period(unit, each.time)): each.id
            for each in reversed(good)
            for unit in keep
            if each.scheduled and period(unit, each.time) in recent[unit]
        }
        older = [each for each in history if good and each.id < good[-1].id]
        found += [each for each in older if each.scheduled and each.id not in firsts.values()]
    return found


def unused(catalog: Catalog, removed: Collection[str]) -> list[Stream]:
    """The streams that no other backup needs, also those of interrupted ones."""
    parts = (part for each in catalog.backups if each.id not in removed for part in each.parts)
    needed = {stream.name for part in parts for stream in catalog.present(part)}
    ours = (each for each in catalog.streams.values() if OUR_STREAM.fullmatch(each.name))
    return [each for each in ours if each.name not in needed]
