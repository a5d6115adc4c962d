"""Repairs a target, and deletes those backups of `ids` that are still damaged afterwards."""

from __future__ import annotations

import shutil
from functools import partial

from bob.backups import decide, records, removal, steps
from bob.backups.operations.remove_backups import RemoveBackups
from bob.backups.restic import Damaged
from bob.backups.steps import StoreStep
from bob.backups.store import Store
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step


class Repair(StoreStep):
    """Rebuilds restic's index and deletes the backups that remain damaged.

    Without this, later backups would deduplicate against lost data, and nothing would expire.
    """

    name, work = "repair", decide.VERIFY
    title = "Rebuild the index, and delete the backups that are still damaged"

    def use(self, context: OperationContext, store: Store) -> None:
        target, marked = steps.repositories(context, store), {*context.request.params["ids"]}
        shutil.rmtree(steps.CACHE / store.name, ignore_errors=True)  # would hide damage
        try:
            lost = removal.repair(target, marked, partial(steps.mark_damaged, context))
            steps.mark_damaged(context, (), clean=marked)
            context.say(f"deleted {len(lost)} backups; {len(marked) - len(lost)} are intact")
        except Damaged as error:
            cure = error.cure or "See bob backups ls, then repair again."
            raise Damaged(f"more is damaged: {error}", cure=cure) from error
        finally:
            steps.summarize(context, target)
        records.report(context.records, store.name, self.work, "")


class RepairBackups(RemoveBackups):
    """The operation that repairs a target."""

    name = "repair-backups"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Repair(),)


KIND = RepairBackups()
