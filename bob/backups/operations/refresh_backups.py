"""Re-reads a target's list of backups after another cloud or host has changed it."""

from __future__ import annotations

from bob.backups import records, steps
from bob.backups.steps import Shared, StoreStep
from bob.backups.store import Store
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView


class Refresh(StoreStep):
    """Updates the index without writing to the target."""

    name = "refresh"
    title = "List the backups on the target"

    def use(self, context: OperationContext, store: Store) -> None:
        steps.publish(context, store)


class RefreshBackups(Shared):
    """The operation that refreshes a target's index."""

    name = "refresh-backups"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target, "refresh"),)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Refresh(),)


KIND = RefreshBackups()
