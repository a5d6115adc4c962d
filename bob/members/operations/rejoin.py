"""`rejoin`: Nomad's agent on a node starts anew. The robot asks for it when Nomad lacks one.

An agent that was cut off for a day goes on with an identity that has run out: each of its
heartbeats is refused, and only when it starts does it register anew (`UpdateStatus` and `Register`
in nomad/node_endpoint.go). What runs on the node goes on.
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
    """The target is a node. It holds nothing that others need: the node can still be removed.

    One node at a time: Nomad's servers must not all start at once.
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
    """Restarts the agent, and waits until Nomad hears it."""

    name = "start"
    title = "Restart the Nomad agent on the node"
    timeout = 300.0

    def probe(self, context: OperationContext) -> Probe:
        nodes = context.nomad.state.nodes()
        heard = any(node.ready for node in nodes if node.name == context.target)
        return DONE if heard else needed(f"Nomad gets no heartbeat from {context.target}")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        # With the count of failures another try is another task: it restarts the agent once more.
        args = {"anew": [NOMAD_UNIT], "failures": context.operation.failures}
        context.tasks.run(context.target, self.name, TASK, deadline, args)
        cure = f"On {context.target}, see: journalctl -u {NOMAD_UNIT}"
        self.wait_until_done(context, deadline, cure=cure, interval=1.0)


KIND = Rejoin()
