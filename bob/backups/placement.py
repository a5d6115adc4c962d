"""Chooses which of a target's repositories gets a subject's next backup. No I/O.

restic loads a repository's whole index on every start, so repositories are kept small. A subject
stays in its repository, because deduplication does not work across repositories.
"""

from __future__ import annotations

import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import count

from bob.backups import retention
from bob.backups.catalog import Backup

SUBJECTS, BYTES = 25, 10**12  # a repository accepts new subjects up to these limits
OVERFULL = 2  # times those limits
DAYS = 28
Loads = Mapping[int, Mapping[str, int]]
"""For each repository, the bytes of each subject that has a backup in it."""


@dataclass(frozen=True)
class Place:
    """A repository, and its day of the month for full backups (0 for none)."""

    number: int
    full_day: int


def choose(
    loads: Loads, last: Backup | None, size: int, now: float, zone: str = "", most: int = SUBJECTS
) -> Place:
    """Choose the repository for a backup of `size` bytes. `last` is the subject's newest.

    Each repository has its own day for full backups. Subjects leave an overfull repository over the
    course of a month, each on a day derived from its id.
    """
    if last:
        load = loads.get(last.repository, {})
        is_overfull = len(load) > OVERFULL * most or sum(load.values()) > OVERFULL * BYTES
        if len(load) == 1 or not is_overfull:
            return _at(last.repository)
        day = 1 + zlib.crc32(last.subject.encode()) % DAYS
        if not retention.is_new_month(last.time, now, day, zone):
            return Place(last.repository, 0)
    return _at(next(n for n in count(1) if _has_room(loads.get(n, {}), size, most)))


def _has_room(load: Mapping[str, int], size: int, most: int) -> bool:
    return not load or (len(load) < most and sum(load.values()) + size <= BYTES)


def _at(number: int) -> Place:
    return Place(number, 1 + (number - 1) % DAYS)
