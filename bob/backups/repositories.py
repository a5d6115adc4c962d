"""A target as a whole: its repositories, and the index of their backups."""

from __future__ import annotations

import threading
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field, replace

from bob.backups import claims, placement, retention
from bob.backups.catalog import CLOUD, Backup, Catalog
from bob.backups.index import Index
from bob.backups.restic import Damaged, NoRepository, TargetFault
from bob.backups.store import Store
from bob.errors import BobError, Permanent

PRUNED = "the repository is being pruned"
GIVE_WAY_SECONDS = 900.0


class RestoreRuns(Permanent):
    """A restore interrupted the removal. restic keeps the repository consistent throughout."""


@dataclass
class Listing:
    """The result of listing the repositories.

    `bad` holds the backups that lack a stream or whose repository is in `faults`. `leftovers` holds
    the repositories with unreferenced streams.
    """

    count: int = 1
    bad: set[str] = field(default_factory=set)
    faults: dict[int, BobError] = field(default_factory=dict)
    leftovers: set[int] = field(default_factory=set)

    def require(self) -> None:
        """Raise the first fault."""
        for error in self.faults.values():
            raise error


class Repositories:
    """A target's repositories, numbered from 1. Each backup is entirely in one. Thread-safe.

    The others inherit their settings from `first`. `most` limits the subjects per repository.
    """

    def __init__(self, first: Store, index: Index, most: int = placement.SUBJECTS) -> None:
        self.first, self.index, self._most = first, index, most
        self._placing = threading.Lock()
        self._loads: dict[int, dict[str, int]] | None = None

    def store(self, number: int, only: Collection[str] = ()) -> Store:
        """Return the store for one repository, without contacting it."""
        repository = self.first.repository.sibling(number)
        return replace(self.first, repository=repository, number=number, only=only)

    def count(self) -> int:
        """Count the repositories that the index knows of."""
        return max((max(b.repository, b.repositories) for b in self.index.backups()), default=1)

    def find(self, ident: str, subject: str = "") -> Backup:
        """Look a backup up by its id. Raises `Permanent`."""
        for each in self.index.history(subject) if subject else self.index.backups():
            if each.id == ident:
                return each
        raise Permanent(f"the target has no backup {ident}", cure="See: bob backups ls")

    @contextmanager
    def using(
        self, number: int, only: Collection[str] = (), *, urgent: bool = False
    ) -> Iterator[Store]:
        """Hold a shared lock against removals. An `urgent` use aborts a removal in progress."""
        seconds = GIVE_WAY_SECONDS if urgent else claims.LONG_SECONDS
        with self._claim(number, PRUNED, seconds, shared=True, urgent=urgent):
            yield self.store(number, only)

    def reading(self, backup: Backup) -> AbstractContextManager[Store]:
        """Open a backup's repository for a restore.

        Restores take no restic locks, so they work on a full or read-only target.
        """
        return self.using(backup.repository, backup.names, urgent=True)

    @contextmanager
    def removing(self, number: int, seconds: float = 0.0) -> Iterator[Store]:
        """Lock a repository exclusively. Raises `Busy`, or `RestoreRuns` once a restore waits."""
        store, runner = self.store(number), self.first.repository.runner

        def sleep(seconds: float) -> None:
            runner.clock.sleep(seconds)
            if claims.is_wanted((self.first.name, number)):
                raise RestoreRuns("a restore is running", cure="Wait for it: bob op ls")

        store.repository.runner = replace(runner, clock=replace(runner.clock, sleep=sleep))
        with self._claim(number, "another operation is using the repository", seconds):
            yield store

    def _claim(
        self, number: int, busy: str, seconds: float, *, shared: bool = False, urgent: bool = False
    ) -> AbstractContextManager[None]:
        key, clock = (self.first.name, number), self.first.repository.runner.clock
        return claims.hold(key, clock, busy, seconds, shared=shared, urgent=urgent)

    def refresh(self, numbers: Iterable[int] | None = None) -> Listing:
        """Sync the index with the given repositories (default: all).

        An error in the first repository is raised. The backups of an unreadable repository stay in
        the index.
        """
        found = Listing(self.count())
        for number in numbers or ():
            self._follow(number, found)
        if numbers is None:
            self._follow(1, found)
            found.count, number = self.count(), 2  # the first repository records the count
            while number <= found.count or self._exists(number):
                self._follow(number, found)
                found.count, number = max(found.count, number), number + 1
        return found

    def _exists(self, number: int) -> bool:
        try:
            self.store(number).repository.probe()
        except NoRepository:
            return False
        return True

    def _follow(self, number: int, found: Listing) -> None:
        with self.using(number) as store:
            known: dict[str, set[str]] = defaultdict(set)
            for each in self.index.backups():  # read first: a backup may finish during the listing
                if each.repository == number:
                    known[each.subject].add(each.id)
            try:
                catalog = store.catalog
            except (TargetFault, Damaged) as error:
                if number == 1:
                    raise
                found.faults[number] = error
                found.bad.update(*known.values())
                return
            for subject in known.keys() | catalog.history.keys():
                history = catalog.history.get(subject, ())
                if known[subject] != (ids := {each.id for each in history}):
                    self.index.change(subject, history, known[subject] - ids)
        found.bad |= {each.id for each in catalog.backups if not catalog.is_complete(each)}
        found.leftovers |= {number} if retention.unused(catalog, ()) else set()

    @contextmanager
    def writing(self, backup: Backup, size: int, only: Collection[str]) -> Iterator[Store]:
        """Choose the repository for a new backup of about `size` bytes, and create it if needed."""
        last = next(reversed(self.index.history(backup.subject)), None)
        with self._placing:
            loads, zone = self._known_loads(), self.first.zone
            size = last.stored if last else size
            place = placement.choose(loads, last, size, backup.time, zone, self._most)
            if place.number > 1 and not loads[place.number]:
                self.ensure(place.number)
            loads[place.number][backup.subject] = size
        with self.using(place.number, only) as store:
            store.full_day = place.full_day
            if not last or last.repository != place.number:  # there is no base to look for
                store.catalog = Catalog()
            yield store

    def ensure(self, number: int) -> None:
        """Create an additional repository if missing. Probing the first verifies the mount."""
        clock = self.first.repository.runner.clock
        with claims.hold((self.first.name, "init"), clock, "a repository is being created"):
            self.store(1).repository.probe()
            self.store(number).repository.ensure()

    def add(self, backup: Backup) -> None:
        """Put a new backup into the index."""
        self.index.change(backup.subject, [backup])
        with self._placing:
            if self._loads is not None and backup.kind != CLOUD:
                self._loads[backup.repository][backup.subject] = backup.stored

    def _known_loads(self) -> dict[int, dict[str, int]]:
        if self._loads is None:
            loads: dict[int, dict[str, int]] = defaultdict(dict)
            for each in self.index.backups():
                if each.kind != CLOUD:
                    loads[each.repository][each.subject] = each.stored
            self._loads = loads
        return self._loads
