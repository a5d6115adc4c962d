"""Decides which backups are incremental and which have expired. No I/O."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

from bob.backups.catalog import Backup, Catalog, Part, Stream, time_of
from bob.durations import time_zone
from bob.errors import UsageError
from bob.state.routines import DAY

PERIODS = {"h": "%Y%m%d%H", "d": "%Y%m%d", "w": "%G%V", "m": "%Y%m", "y": "%Y"}
LONGEST_CHAIN = 60
OUR_STREAM = re.compile(r".+\.[0-9A-Z]{26}")


def parse(text: str) -> dict[str, int]:
    """Parse a retention rule such as "7d,4w,12m". Raises `UsageError`."""
    found = [re.fullmatch(r" *([1-9][0-9]{0,2})([hdwmy]) *", word) for word in text.split(",")]
    keep = {each[2]: int(each[1]) for each in found if each}
    if len(keep) != len(found) or sum(keep.values()) > 500:
        raise UsageError(
            f"--keep {text!r} is not valid",
            cure="Give up to 500 hours, days, weeks, months and years in all, like 7d,4w,12m.",
        )
    return keep


def period(unit: str, moment: float, zone: str = "") -> str:
    """Return a sortable key for the hour, day, week, month or year containing `moment`."""
    in_zone = UTC if unit == "h" else time_zone(zone)  # a local hour repeats when DST ends
    return datetime.fromtimestamp(moment, in_zone).strftime(PERIODS[unit])


def is_new_month(then: float, now: float, day: int, zone: str = "") -> bool:
    """Return whether a month starting on `day` began between `then` and `now`."""
    shift = (day - 1) * DAY
    return period("m", then - shift, zone) != period("m", now - shift, zone)


def extends(catalog: Catalog, base: Part, now: float, day: int = 1, zone: str = "") -> bool:
    """Return whether a backup may be incremental on `base`.

    A new chain starts on `day` of each month, unless `day` is 0.
    """
    chain = catalog.present(base)
    if not chain or chain[0].base or len(chain) >= LONGEST_CHAIN:
        return False
    return not (day and is_new_month(began(chain[0]), now, day, zone))


def began(stream: Stream) -> float:
    """Return the time of the backup that wrote a stream."""
    return time_of(stream.name.rpartition(".")[2])


class Calendar:
    """The periods in which a target got scheduled backups.

    Only these count, so neither a long outage nor a wrong clock expires any backup.
    """

    def __init__(self, backups: Iterable[Backup], zone: str = "") -> None:
        self._zone = zone
        self._times = {_due(each) for each in backups if each.scheduled}
        self._periods: dict[str, list[str]] = {}

    def firsts(self, backups: Sequence[Backup], keep: Mapping[str, int]) -> set[str]:
        """Return the id of the first scheduled backup in each period that `keep` retains."""
        found: set[str] = set()
        for unit, count in keep.items():
            scheduled = (each for each in reversed(backups) if each.scheduled)
            first = {period(unit, _due(each), self._zone): each.id for each in scheduled}
            found |= {first[each] for each in self._recent(unit)[-count:] if each in first}
        return found

    def expired(
        self, history: Sequence[Backup], keep: Mapping[str, int], bad: Collection[str]
    ) -> list[Backup]:
        """Return a subject's scheduled backups that are not retained and have a good successor.

        A `bad` backup is kept as long as a good one would be, along with the first good backup of
        its period.
        """
        good = [each for each in history if each.id not in bad]
        if not (keep and good):
            return []
        kept = self.firsts(history, keep) | self.firsts(good, keep)
        return [b for b in history if b.scheduled and b.id < good[-1].id and b.id not in kept]

    def _recent(self, unit: str) -> list[str]:
        if unit not in self._periods:
            self._periods[unit] = sorted({period(unit, each, self._zone) for each in self._times})
        return self._periods[unit]


@dataclass(frozen=True)
class Rules:
    """A target's retention rules. `own` overrides `keep` by subject or project id.

    All scheduled backups of `deleted` subjects expire. No backup newer than `until` expires.
    """

    keep: Mapping[str, int]
    own: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    deleted: Collection[str] = ()
    until: float = float("inf")

    def expired(
        self, calendar: Calendar, history: Sequence[Backup], bad: Collection[str]
    ) -> list[Backup]:
        """Return the expired backups in one subject's history."""
        last = history[-1]
        keep = self.own.get(last.subject) or self.own.get(last.project) or self.keep
        is_gone = keep and last.subject in self.deleted
        found = history if is_gone else calendar.expired(history, keep, bad)
        return [each for each in found if each.scheduled and each.time <= self.until]


def expired(
    catalog: Catalog,
    keep: Mapping[str, int],
    damaged: Collection[str],
    deleted: Collection[str] = (),
) -> list[Backup]:
    """Return all backups in a catalog that expire under a single rule."""
    calendar, rules = Calendar(catalog.backups), Rules(keep, deleted=deleted)
    bad = {*damaged, *(each.id for each in catalog.backups if not catalog.is_complete(each))}
    histories = filter(None, catalog.history.values())
    return [each for history in histories for each in rules.expired(calendar, history, bad)]


def _due(backup: Backup) -> float:
    """Return the run's due time, so its backups share a period even if it passes midnight."""
    return backup.run or backup.time


def absences(
    known: Mapping[str, int], backed_up: Iterable[str], existing: Collection[str], seconds: int
) -> dict[str, int]:
    """Return how long each deleted subject has been gone, after another period of `seconds`.

    Time is counted in scheduled runs because the clock may jump.
    """
    return {each: known.get(each, -seconds) + seconds for each in backed_up if each not in existing}


def unused(catalog: Catalog, removed: Collection[str]) -> list[Stream]:
    """Return the streams unreferenced once `removed` is gone, including from aborted backups."""
    parts = (part for each in catalog.backups if each.id not in removed for part in each.parts)
    needed = {stream.name for part in parts for stream in catalog.present(part)}
    ours = (each for each in catalog.streams.values() if OUR_STREAM.fullmatch(each.name))
    return [each for each in ours if each.name not in needed]
