"""An index of a target's backups by subject. The repositories are the source of truth."""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Iterator, Sequence

from bob.backups.catalog import Backup

_CHANGING = threading.Lock()


class Index(ABC):
    """A store of histories. A history is one subject's backups, oldest first."""

    @abstractmethod
    def history(self, subject: str) -> list[Backup]:
        """Return a subject's history, empty if it has no backups."""

    @abstractmethod
    def histories(self) -> Iterator[list[Backup]]:
        """Yield all histories, one at a time."""

    @abstractmethod
    def put(self, subject: str, history: Sequence[Backup]) -> None:
        """Replace a subject's history."""

    def backups(self) -> Iterator[Backup]:
        """Yield the backups of all subjects."""
        return (each for history in self.histories() for each in history)

    def change(self, subject: str, added: Iterable[Backup], removed: Collection[str] = ()) -> None:
        """Add backups, and remove others by id."""
        with _CHANGING:
            known = {each.id: each for each in (*self.history(subject), *added)}
            self.put(subject, [known[each] for each in sorted(known) if each not in removed])


class InMemory(Index):
    """An index for commands that read a target without a cluster."""

    def __init__(self) -> None:
        self._known: dict[str, list[Backup]] = {}

    def history(self, subject: str) -> list[Backup]:
        return list(self._known.get(subject, ()))

    def histories(self) -> Iterator[list[Backup]]:
        return filter(None, list(self._known.values()))

    def put(self, subject: str, history: Sequence[Backup]) -> None:
        self._known[subject] = list(history)
