"""Which backups are incremental, and which have expired. Pure."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

from bob.backups.catalog import Backup, Catalog, Part, Stream, time_of
from bob.errors import UsageError
from bob.state.routines import DAY, time_zone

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


def period(unit: str, moment: float, zone: str = "") -> str:
    """Name the hour, day, week, month or year of a moment. These names sort by time."""
    in_zone = UTC if unit == "h" else time_zone(zone)  # an hour is repeated in autumn
    return datetime.fromtimestamp(moment, in_zone).strftime(PERIODS[unit])


def is_new_month(then: float, now: float, day: int, zone: str = "") -> bool:
    """Whether the `day` of a month has begun between two moments."""
    shift = (day - 1) * DAY
    return period("m", then - shift, zone) != period("m", now - shift, zone)


def extends(catalog: Catalog, base: Part, now: float, day: int = 1, zone: str = "") -> bool:
    """Whether a backup may be incremental. A chain begins on the `day` of each month, unless 0."""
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
        """Return the ids of the first scheduled backups in the periods that `keep` names."""
        found: set[str] = set()
        for unit, count in keep.items():
            scheduled = (each for each in reversed(backups) if each.scheduled)
            first = {period(unit, _due(each), self._zone): each.id for each in scheduled}
            found |= {first[each] for each in self._recent(unit)[-count:] if each in first}
        return found

    def expired(
        self, history: Sequence[Backup], keep: Mapping[str, int], bad: Collection[str]
    ) -> list[Backup]:
        """Return a subject's scheduled backups that are not kept, and have a good successor.

        A `bad` backup stays as long as a good one would, and the next good one stays with it.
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
    """What a target keeps. `own` has the `keep` of single subjects and projects, by their ids.

    All scheduled backups of the subjects in `deleted` expire. Nothing from after `until` does.
    """

    keep: Mapping[str, int]
    own: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    deleted: Collection[str] = ()
    until: float = float("inf")

    def expired(
        self, calendar: Calendar, history: Sequence[Backup], bad: Collection[str]
    ) -> list[Backup]:
        """Apply the rules to the backups of one subject."""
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
    """Apply one rule to all backups of a catalog."""
    calendar, rules = Calendar(catalog.backups), Rules(keep, deleted=deleted)
    bad = {*damaged, *(each.id for each in catalog.backups if not catalog.is_complete(each))}
    histories = filter(None, catalog.history.values())
    return [each for history in histories for each in rules.expired(calendar, history, bad)]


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
