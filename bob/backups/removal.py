"""Deletes backups, one repository at a time: the expired ones, chosen ones, or damaged ones."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress

from bob.backups.catalog import Backup
from bob.backups.claims import Busy
from bob.backups.repositories import Listing, Repositories, RestoreRuns
from bob.backups.restic import Damaged, Locked, TargetFault
from bob.backups.retention import Calendar, Rules
from bob.backups.store import Store

WAIT_SECONDS = 600.0  # for a repository that a backup or a drill is using


def expired(target: Repositories, rules: Rules, listing: Listing) -> Iterator[list[Backup]]:
    """Yield the expired backups of each subject, followed by its newest backup.

    Future-dated backups are ignored: they come from a wrong clock or an intruder.
    """
    now, bad = time.time(), listing.bad | {*target.first.damaged}
    past = (each for each in target.index.backups() if max(each.time, each.run) <= now)
    calendar = Calendar(past, target.first.zone)
    for known in target.index.histories():
        history = [each for each in known if max(each.time, each.run) <= now]
        if history and (found := rules.expired(calendar, history, bad)):
            yield [*found, history[-1]]


def expire(target: Repositories, rules: Rules, numbers: Collection[int] | None = None) -> int:
    """Remove expired backups from the given repositories (default: all); return the count.

    A busy repository is skipped. An error in one is raised after the others have been processed.
    """
    listing, removed = target.refresh(numbers), 0
    doomed: dict[int, set[str]] = defaultdict(set)
    successors: dict[int, set[int]] = defaultdict(set)
    for *backups, newest in expired(target, rules, listing):
        for each in backups:
            doomed[each.repository].add(each.id)
            successors[each.repository].add(newest.repository)
    for number in sorted((doomed.keys() | listing.leftovers) - listing.faults.keys()):
        if numbers is not None and not successors[number] | {number} <= {*numbers}:
            continue
        try:
            for other in successors[number] - {number}:
                with target.using(other) as store:
                    store.repository.check()
            with _alone(target, number, 0.0) as store:
                store.remove(_among(store, doomed[number]), until=rules.until)
            removed += len(doomed[number])
        except (Busy, Locked, RestoreRuns):
            continue
        except (TargetFault, Damaged) as error:
            listing.faults[number] = error
    listing.require()
    return removed


def remove(target: Repositories, ids: Collection[str]) -> None:
    """Delete backups by id, even from a damaged repository."""
    for number in sorted({each.repository for each in target.index.backups() if each.id in ids}):
        with _alone(target, number, WAIT_SECONDS) as store:
            store.remove(_among(store, ids), checked=False)


def repair(
    target: Repositories, marked: Collection[str], mark: Callable[[Iterable[str]], None]
) -> set[str]:
    """Rebuild each repository's index, and delete the `marked` backups that remain damaged.

    Returns the deleted ids. A missing repository other than the first is recreated. The new index
    drops a truncated file entirely, including its readable part. Backups damaged by that are passed
    to `mark`, and `Damaged` is raised.
    """
    lost, before = set[str](), {each.id for each in target.index.backups() if each.id in marked}
    for number in range(1, target.count() + 1):
        if number > 1:
            target.ensure(number)
        with _alone(target, number, WAIT_SECONDS) as store:
            try:
                lost |= {each.id for each in store.repair(_among(store, marked))}
                store.repository.check()
            except Damaged:
                mark(store.verify(store.catalog.backups))
                raise
    return lost | before - {each.id for each in target.index.backups()}


def _among(store: Store, ids: Collection[str]) -> list[Backup]:
    return [each for each in store.catalog.backups if each.id in ids]


@contextmanager
def _alone(target: Repositories, number: int, seconds: float) -> Iterator[Store]:
    """Lock a repository exclusively, and refresh the index afterwards.

    The refresh also runs on failure, since a failed prune has already deleted the backups.
    """
    try:
        with target.removing(number, seconds) as store:
            store.repository.unlock()
            yield store
    except (TargetFault, Damaged, RestoreRuns):
        with suppress(TargetFault, Damaged):
            target.refresh([number])
        raise
    target.refresh([number])
