"""`rejoin`: restart a node's Nomad agent. The robot requests this when Nomad has lost the node.

An agent that was partitioned for a day keeps using an expired identity. All its heartbeats are
rejected, and it re-registers only at startup (`UpdateStatus` and `Register` in
nomad/node_endpoint.go). The node's workloads keep running.
"""

from __future__ import annotations

from bob.errors import NotYet
from bob.members.servers import judge
from bob.members.servers.configure import TASK
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.provision.agents import NOMAD_UNIT
from bob.state.view import ClusterView
from bob.waiting import Deadline


class Rejoin(Kind):
    """Restart the Nomad agent on the target node.

    Does not lock the node, which can therefore still be removed. Runs on one node at a time,
    because the Nomad servers must not all restart together.
    """

    name = "rejoin"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return ("rejoin",)

    def check(self, request: Request, view: ClusterView) -> None:
        name = request.target
        judge.require(view, name, view.specs)
        if holder := view.held.get(f"node/{name}"):
            raise NotYet(f"{holder} is working on {name}", cure="Wait for it: bob op ls")
        if name in view.servers and any(
            not view.nomad.healthy(other) for other in view.servers if other != name
        ):
            raise NotYet("another Nomad server is not healthy", cure="See: bob status")

    def done(self, request: Request, view: ClusterView) -> str:
        node = view.nodes.get(request.target)
        return f"Nomad gets heartbeats from {request.target}" if node and node.ready else ""

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (StartAnew(),)


class StartAnew(Step[OperationContext]):
    """Restart the Nomad agent and wait until the node is ready."""

    name = "start"
    title = "Restart the Nomad agent on the node"
    timeout = 300.0

    def probe(self, context: OperationContext) -> Probe:
        nodes = context.nomad.state.nodes()
        heard = any(node.ready for node in nodes if node.name == context.target)
        return DONE if heard else needed(f"Nomad gets no heartbeat from {context.target}")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        # The failure count makes each retry a distinct task, so the agent is restarted again.
        args = {"anew": [NOMAD_UNIT], "failures": context.operation.failures}
        context.tasks.run(context.target, self.name, TASK, deadline, args)
        cure = f"On {context.target}, see: journalctl -u {NOMAD_UNIT}"
        self.wait_until_done(context, deadline, cure=cure, interval=1.0)


KIND = Rejoin()
