"""Deletes the backups with these `ids`."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from bob.backups import pruning, steps
from bob.backups.catalog import Backup
from bob.backups.steps import OnTarget, StoreStep
from bob.backups.store import Store
from bob.errors import Permanent
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView


class Remove(StoreStep):
    """Streams that other backups need stay."""

    name = "remove"
    title = "Delete the backups, and free their space"

    def use(self, context: OperationContext, store: Store) -> None:
        store.repository.unlock()
        chosen = [b for b in store.catalog.backups if b.id in context.request.params["ids"]]
        try:
            with pruning.removing(context, store):
                self.remove(context, store, chosen)
        except Permanent:  # a failed prune has deleted the backups nevertheless
            with suppress(Permanent):
                steps.publish(context, store)
            raise
        steps.publish(context, store)

    def remove(self, context: OperationContext, store: Store, chosen: Sequence[Backup]) -> None:
        """It also works on a damaged target."""
        store.remove(chosen, checked=False)


class RemoveBackups(OnTarget):
    """See the module."""

    name = "remove-backups"

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        steps.refuse_during_restore(view)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Remove(),)


KIND = RemoveBackups()
