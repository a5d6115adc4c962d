"""Copies backups from one target to another, without reading Ceph."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from bob.backups import pool
from bob.backups.catalog import Backup
from bob.backups.repositories import Repositories
from bob.backups.retention import Calendar, Rules


def wanted(
    offered: Sequence[Backup],
    copied: Sequence[Backup],
    calendar: Calendar,
    rules: Rules,
    bad: Collection[str],
) -> list[Backup]:
    """Select a subject's backups that are newer than its last copy and would not expire."""
    last = max((each.id for each in copied if each.id not in bad), default="")
    known = {each.id for each in copied}
    new = [b for b in offered if b.id > last and b.id not in bad and b.id not in known]
    expired = rules.expired(calendar, [*copied, *new], bad) if new else []
    return [each for each in new if each not in expired]


def copy(source: Repositories, to: Repositories, rules: Rules, workers: int) -> list[str]:
    """Copy missing backups into the same-numbered repositories of `to`; return the errors."""
    listing = to.refresh()
    for number in range(listing.count + 1, source.count() + 1):
        to.ensure(number)
    bad = listing.bad | {*source.first.damaged, *to.first.damaged}
    calendar = Calendar(source.index.backups(), to.first.zone)
    names = {each[-1].subject: each[-1].name for each in source.index.histories()}

    def copy_subject(subject: str) -> None:
        offered, copied = source.index.history(subject), to.index.history(subject)
        for backup in wanted(offered, copied, calendar, rules, bad):
            where = backup.repository, backup.names
            with source.using(*where) as origin, to.using(*where) as store:
                if backup.manifest in origin.catalog.streams:  # otherwise it has just expired
                    to.add(store.copy(origin, backup))

    failed = pool.each(copy_subject, names, workers)
    return [f"{names[subject]}: {error}" for subject, error in failed]
