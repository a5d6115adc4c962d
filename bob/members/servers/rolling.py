"""Rolling restarts of the agents: servers one at a time, then clients in small batches.

A server is restarted only while all are healthy. The leader goes last, so that leadership moves
only once. Services keep running while the agents restart.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from typing import ClassVar

from bob.members.servers import judge
from bob.members.servers.step import LOOK_SECONDS, ServerStep
from bob.operations.step import OperationContext
from bob.operations.tasks import TaskState
from bob.state.view import ClusterView
from bob.waiting import Deadline, wait_for

# Five units restart in 5-10 s and autopilot settles in 20 s; a busy host takes longer.
NODE_SECONDS = 120.0
GROUP = 5  # clients whose agents restart at the same time


class Rolling(ServerStep):
    """Base class for a step that updates many nodes and tracks its progress by their tasks."""

    timeout = 3600.0
    undone: ClassVar[str] = "not yet"
    """The status text for nodes that have not been updated yet."""
    cure: ClassVar[str] = "Look at bob status; then: bob op retry."

    def __init__(self) -> None:
        super().__init__("")

    @abstractmethod
    def bring(
        self, context: OperationContext, view: ClusterView, names: Sequence[str], deadline: Deadline
    ) -> None:
        """Update these nodes concurrently: one server, or a batch of clients."""

    @property
    def task(self) -> str:
        """The name of the task whose completion marks a node as updated."""
        return self.name

    def nodes(self, context: OperationContext, view: ClusterView) -> list[str]:
        """Return the nodes to update; by default, all live ones."""
        return [name for name in view.specs if view.alive(name)]

    def leader(self, view: ClusterView) -> str:
        """Return the server to update last."""
        return view.nomad.leader

    def unsound(self, view: ClusterView) -> str:
        """Return why it is unsafe to restart a server now, or "" if it is safe."""
        return judge.unsound(view)

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        waiting = self.waiting(context, self.nodes(context, view))
        return f"{', '.join(waiting)} {self.undone}" if waiting else self.unsound(view)

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        view = context.view()
        waiting = self.waiting(context, self.nodes(context, view))
        leader = self.leader(view)
        servers = [name for name in view.servers if name in waiting]
        for name in sorted(servers, key=lambda each: each == leader):
            self._await_sound(context)
            self.bring(context, view, [name], deadline)
        self._await_sound(context)
        clients = [name for name in view.clients if name in waiting]
        for first in range(0, len(clients), GROUP):
            self.bring(context, view, clients[first : first + GROUP], deadline)

    def waiting(self, context: OperationContext, names: Sequence[str]) -> list[str]:
        """Return the nodes in `names` that have not been updated yet."""
        tasks = context.tasks.of_step(self.task)
        served = {node for node, task in tasks.items() if task.state is TaskState.DONE}
        return [name for name in names if name not in served]

    def _await_sound(self, context: OperationContext) -> None:
        def sound() -> bool:
            reason = self.unsound(context.view())
            if reason:
                context.say(f"waiting: {reason}")
            return not reason

        wait_for(
            sound,
            what="every server healthy",
            deadline=Deadline(NODE_SECONDS, context.clock),
            interval=LOOK_SECONDS,
            cure=self.cure,
        )
