"""Deletes the backups with these `ids`."""

from __future__ import annotations

from bob.backups import steps
from bob.backups.steps import OnTarget, StoreStep
from bob.backups.store import Store
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView


class Remove(StoreStep):
    """Streams that other backups need stay."""

    name = "remove"
    title = "Delete the backups, and free their space"

    def use(self, context: OperationContext, store: Store) -> None:
        store.repository.unlock()
        store.remove([b for b in store.catalog.backups if b.id in context.request.params["ids"]])
        steps.publish(context, store)


class RemoveBackups(OnTarget):
    """See the module."""

    name = "remove-backups"

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        steps.refuse_during_restore(view)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Remove(),)


KIND = RemoveBackups()
