"""Records the pending updates of the `hosts`. It installs nothing."""

from __future__ import annotations

from bob.errors import UsageError
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.updates.sensing import Check


class CheckUpdates(Kind):
    """Checks the hosts for pending updates. The target is the cluster."""

    name = "check-updates"
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (self.name,)

    def check(self, request: Request, view: ClusterView) -> None:
        for name in {*request.params["hosts"]} - view.specs.keys():
            raise UsageError(
                f"there is no node {name!r}", cure=f"Available: {', '.join(view.specs)}."
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Check(),)


KIND = CheckUpdates()
