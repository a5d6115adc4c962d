"""Deletes the backups with these `ids`."""

from __future__ import annotations

from bob.backups import records, removal, steps
from bob.backups.steps import Alone, StoreStep
from bob.backups.store import Store
from bob.errors import UsageError
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView


class Remove(StoreStep):
    """Deletes the backups, keeping the streams that other backups need."""

    name = "remove"
    title = "Delete the backups, and free their space"

    def use(self, context: OperationContext, store: Store) -> None:
        target = steps.repositories(context, store)
        try:
            removal.remove(target, {*context.request.params["ids"]})
        finally:
            steps.summarize(context, target)


class RemoveBackups(Alone):
    """The operation that deletes backups. Refused on an append-only target."""

    name = "remove-backups"
    writes = True

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        if records.statuses(view.routines)[request.target].append_only:
            raise UsageError(
                f"the backup target {request.target} is append-only",
                cure="Run bob backups prune on a machine that may delete there.",
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Remove(),)


KIND = RemoveBackups()
