"""The steps that distribute the new server count and addresses after a quorum change."""

from __future__ import annotations

from bob.errors import DeadlinePassed, Permanent, Temporary
from bob.members.servers.configure import TASK
from bob.members.servers.step import ServerStep
from bob.operations.step import OperationContext
from bob.operations.tasks import Task, TaskState
from bob.state.node_material import encode_files, wanted_files
from bob.state.view import ClusterView
from bob.waiting import Deadline

REFRESH = "refresh"
NODE_SECONDS = 20.0  # to write a dozen files; a slower node is reported and skipped


class Settle(ServerStep):
    """Set `min_quorum` to the server count, so that autopilot does not drop a rebooting server.

    The configuration file applies only at bootstrap, so this uses the API. Without the setting, a
    second failure would break the quorum (measured).
    """

    name = "settle"
    title = "Set autopilot's minimum quorum"

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        count = len(view.servers)
        for operator in context.operators.values():
            if (found := operator.min_quorum()) != count:
                return f"autopilot keeps {found} servers, not {count}"
        return ""

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        count = len(context.view().servers)
        for operator in context.operators.values():
            operator.set_min_quorum(count)


class Refresh(ServerStep):
    """Write the new server list to every node. Running agents know it and are not restarted."""

    name = REFRESH
    title = "Write the new server list to every node"

    def lack(self, context: OperationContext, view: ClusterView) -> str:
        told = {node for node, task in context.tasks.of_step(REFRESH).items() if _over(task)}
        waiting = [name for name in view.specs if view.alive(name) and name not in told]
        return f"{', '.join(waiting)} not updated yet" if waiting else ""

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        view, told = context.view(), context.tasks.of_step(REFRESH)
        names = [n for n in view.specs if view.alive(n) and not (n in told and _over(told[n]))]
        for name in names:
            files = wanted_files(context.consul, context.records, name, view.servers)
            args = {"seconds": NODE_SECONDS, "refresh": True}
            context.tasks.start(name, REFRESH, TASK, args, encode_files(files))
        silent = []
        for name in names:
            try:
                context.tasks.wait(name, REFRESH, Deadline(NODE_SECONDS, deadline.clock))
            except (DeadlinePassed, Temporary, Permanent):
                silent.append(name)
                context.tasks.give_up(name, REFRESH)
        if silent:
            context.say(f"{', '.join(silent)}: gets the new configuration with the next change")


def _over(task: Task) -> bool:
    return task.state in (TaskState.DONE, TaskState.FAILED)
