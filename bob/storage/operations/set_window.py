"""`bob storage window`: confine rebalancing to some hours of the day."""

from __future__ import annotations

from bob.clients.ceph import Ask
from bob.durations import time_zone
from bob.errors import UsageError
from bob.operations.kind import Kind
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.storage import record, window
from bob.waiting import Deadline


class Note(Once):
    """Record the window, which a duty applies."""

    name = "window"
    title = "Record the window"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        params = context.request.params
        record.update(context, window=params["window"], window_zone=params["zone"])
        record.ceph(context).ask(Ask("osd unset", {"key": window.FLAG}))


class SetWindow(Kind):
    """Set the `window` in a time `zone`; an empty one means always."""

    name = "set-window"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return ("storage-window",)

    def check(self, request: Request, view: ClusterView) -> None:
        if record.of_view(view) is None:
            raise UsageError("this cluster has no Ceph", cure="Deploy it: bob deploy ceph")
        time_zone(request.params["zone"])
        if request.params["window"]:
            window.parse(request.params["window"])

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Note(),)


KIND = SetWindow()
