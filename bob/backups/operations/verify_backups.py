"""Reads all backups from the target, or those with these `ids`."""

from __future__ import annotations

from bob.backups import decide, records, steps
from bob.backups.restic import Damaged
from bob.backups.steps import OnTarget, StoreStep
from bob.backups.store import Store
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step


class Verify(StoreStep):
    """A damaged backup is marked, so that it is no base and expires no older one."""

    name, work = "verify", decide.VERIFY
    distrusts_cache = True
    title = "Read the backups, and compare their checksums"

    def use(self, context: OperationContext, store: Store) -> None:
        ids = context.request.params.get("ids")
        chosen = [each for each in store.catalog.backups if not ids or each.id in ids]
        faults = store.verify(chosen)
        steps.mark_damaged(context, faults, clean=[each.id for each in chosen])
        steps.publish(context, store)
        if faults:
            names = ", ".join(sorted({each.name for each in chosen if each.id in faults})[:5])
            raise Damaged(f"{len(faults)} backups of {names} are damaged: {min(faults.values())}")
        store.repository.check()
        records.report(context.records, store.name, self.work, "")


class VerifyBackups(OnTarget):
    """See the module."""

    name = "verify-backups"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Verify(),)


KIND = VerifyBackups()
