"""Repairs a target, and deletes those backups of `ids` that are still damaged afterwards."""

from __future__ import annotations

from collections.abc import Sequence

from bob.backups import decide, records, steps
from bob.backups.catalog import Backup
from bob.backups.operations.remove_backups import Remove, RemoveBackups
from bob.backups.restic import Damaged
from bob.backups.store import Store
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step


class Repair(Remove):
    """Later backups would share the lost data otherwise, and nothing would expire."""

    name, work = "repair", decide.VERIFY
    distrusts_cache = True
    title = "Rebuild the index, and delete the backups that are still damaged"

    def remove(self, context: OperationContext, store: Store, chosen: Sequence[Backup]) -> None:
        try:
            lost = store.repair(chosen)
            steps.mark_damaged(context, (), clean=[each.id for each in chosen])
            context.say(f"deleted {len(lost)} backups; {len(chosen) - len(lost)} are intact")
            store.repository.check()
        except Damaged as error:
            cure = error.cure or "Run bob backups verify, then repair again."
            raise Damaged(f"more is damaged: {error}", cure=cure) from error
        records.report(context.records, store.name, self.work, "")


class RepairBackups(RemoveBackups):
    """See the module."""

    name = "repair-backups"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Repair(),)


KIND = RepairBackups()
