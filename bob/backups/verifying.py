"""Finds the backups of a target that cannot be restored."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field

from bob.backups.repositories import Repositories
from bob.backups.restic import Damaged, NoRepository
from bob.errors import BobError


@dataclass
class Result:
    """A verification result: `faults` by damaged backup, and the `error` from restic's check."""

    read: set[str] = field(default_factory=set)
    faults: dict[str, str] = field(default_factory=dict)
    error: BobError | None = None


def verify(target: Repositories, number: int, ids: Collection[str] = ()) -> Result:
    """Verify the backups `ids` in a repository, or all of its backups.

    For a full verification, restic first reads each file once. Chains share most of their data, so
    they are read individually only to identify the damaged ones.
    """
    with target.using(number) as store:
        try:
            catalog = store.catalog
        except NoRepository as error:
            target.store(1).repository.probe()
            lost = {b.id: str(error) for b in target.index.backups() if b.repository == number}
            return Result({*lost}, lost, Damaged(str(error)))
        chosen = [each for each in catalog.backups if not ids or each.id in ids]
        found = Result({each.id for each in chosen})
        try:
            store.say(f"checking repository {number}")
            store.repository.check() if ids else store.repository.check_data(store.rate)
        except Damaged as error:
            found.error = error
        is_suspect = catalog.rewritten or any(each.id in store.damaged for each in chosen)
        if ids or found.error or is_suspect or not all(map(catalog.is_complete, chosen)):
            found.faults = store.verify(chosen)
        return found
