"""Roll out new files to every node and restart its agents."""

from __future__ import annotations

from collections.abc import Sequence

from bob.members.servers.configure import TASK, configure, daemons, unheard
from bob.members.servers.rolling import NODE_SECONDS, Rolling
from bob.operations.step import OperationContext
from bob.provision.agents import NOMAD_UNIT, consul_agents
from bob.state.node_material import encode_files, wanted_files
from bob.state.view import SERVER, ClusterView
from bob.waiting import Deadline

STEP = "roll-out"


class RollOut(Rolling):
    """Reconfigure and restart the agents of every live node.

    Nodes that are down are skipped; the operation has already warned about them.
    """

    name = STEP
    title = "Roll them out to every node, one server at a time"

    def bring(
        self, context: OperationContext, view: ClusterView, names: Sequence[str], deadline: Deadline
    ) -> None:
        context.say(f"restarting the agents of {', '.join(names)}")
        if view.specs[names[0]].role == SERVER:
            limit = Deadline(NODE_SECONDS, deadline.clock)
            configure(context, names[0], view.servers, self.task, limit)
            return
        cluster, seen = context.records.cluster(), context.view()
        units = [*(agent.unit for agent in consul_agents(cluster)), NOMAD_UNIT]
        for name in names:
            files = wanted_files(context.consul, context.records, name, view.servers)
            args = daemons(cluster, name, view.servers, units) | {"unheard": unheard(seen, name)}
            context.tasks.start(name, self.task, TASK, args, encode_files(files))
        for name in names:
            self.await_client(context, name, Deadline(NODE_SECONDS, deadline.clock))

    def await_client(self, context: OperationContext, name: str, deadline: Deadline) -> None:
        """Wait until a client has applied its files. Raises like `Tasks.wait`."""
        context.tasks.wait(name, self.task, deadline)
