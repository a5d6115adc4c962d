"""Verifies a target's backups: those with the given `ids`, those in one `repository`, or all."""

from __future__ import annotations

import time

from bob.backups import decide, records, steps, verifying
from bob.backups.restic import Damaged
from bob.backups.steps import Shared, StoreStep
from bob.backups.store import Store
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.waiting import Deadline


class Verify(StoreStep):
    """Reads the backups and marks the damaged ones.

    A marked backup is not used as a base and does not cause older backups to expire.
    """

    name, work = "verify", decide.VERIFY
    distrusts_cache = True
    title = "Read the backups, and compare their checksums"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if context.request.params.get("repository"):
            records.update(context.records, context.target, verify_attempted=time.time())
        super().run(context, deadline)

    def use(self, context: OperationContext, store: Store) -> None:
        target, params = steps.repositories(context, store), context.request.params
        ids, turn = params.get("ids", ()), params.get("repository")
        numbers = {each.repository for each in target.index.backups() if each.id in ids}
        numbers = {turn} if turn else numbers or {*range(1, target.refresh().count + 1)}
        faults, errors = dict[str, str](), list[Exception]()
        for number in sorted(numbers):
            found = verifying.verify(target, number, ids)
            steps.mark_damaged(context, found.faults, clean=found.read)
            faults |= found.faults
            errors += filter(None, [found.error])
        # If an error marked no backup, the repository keeps its turn so that the damage is not
        # forgotten.
        if turn and (faults or not errors):
            records.update(context.records, store.name, verified=turn)
        if faults:
            names = sorted({each.name for each in target.index.backups() if each.id in faults})
            reason = min(faults.values())
            raise Damaged(f"{len(faults)} backups of {', '.join(names[:5])} are damaged: {reason}")
        if errors:
            raise errors[0]
        records.report(context.records, store.name, self.work, "")


class VerifyBackups(Shared):
    """The operation that verifies backups."""

    name = "verify-backups"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target, decide.VERIFY),)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Verify(),)


KIND = VerifyBackups()
