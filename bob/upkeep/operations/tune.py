"""`tune`: adapt settings to the cluster's size. The robot requests it when the size changes."""

from __future__ import annotations

from bob.errors import NotYet
from bob.members.servers import judge
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.upkeep.tuning.steps import NoteSettings, RestartServers, WriteSettings


class Tune(Kind):
    """Apply the parameter `settings` to the cluster named by the target.

    Locks only its own scope, so lost servers are still replaced if it fails.
    """

    name = "tune"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return ("tuning",)

    def check(self, request: Request, view: ClusterView) -> None:
        for name in view.servers:
            if lack := judge.lacks(view, name):
                raise NotYet(lack, cure="Servers restart only when all of them are healthy.")

    def done(self, request: Request, view: ClusterView) -> str:
        same = view.tuning == request.params.get("settings")
        return "these settings are already active" if same else ""

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (
            WriteSettings(request.target),
            RestartServers(),
            NoteSettings(request.target),
        )


KIND = Tune()
