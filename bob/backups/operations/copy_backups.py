"""Copies the new backups of another target to this one, and removes expired copies."""

from __future__ import annotations

import time
from contextlib import suppress

from bob.backups import copying, decide, expiry, pool, records, steps
from bob.backups.steps import Shared, StoreStep
from bob.backups.store import Store
from bob.errors import Permanent, UsageError
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView


class Copy(StoreStep):
    """Copies new backups and reads each back. One failure does not stop the others."""

    name, work = "copy", decide.COPY
    title = "Copy the new backups, read them back, and remove expired ones"

    def use(self, context: OperationContext, store: Store) -> None:
        began, status = time.time(), steps.status_of(context)
        records.update(context.records, store.name, attempted=began)
        target, other = steps.repositories(context, store), context.about(status.copy_of)
        if self.work in status.errors:  # the target may be full
            with suppress(Permanent):
                expiry.expire(context, target)
        rules = decide.rules(status, steps.status_of(other))
        with steps.store_of(other) as first:
            failures = copying.copy(
                steps.repositories(other, first), target, rules, status.parallel
            )
        steps.summarize(context, target)
        expiry.expire(context, target)
        if failures:
            raise Permanent(f"all is copied except {pool.summary(failures)}")
        records.update(context.records, store.name, complete=began)
        records.report(context.records, store.name, self.work, "")


class CopyBackups(Shared):
    """The operation that brings a copy target up to date with its source."""

    name = "copy-backups"
    writes = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target, decide.COPY),)

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        known = records.statuses(view.routines)
        if (source := known[request.target].copy_of) not in known:
            raise UsageError(f"there is no backup target {source} to copy from")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Copy(),)


KIND = CopyBackups()
