"""`bob metal release`: deletes a machine's server, and erases its disks."""

from __future__ import annotations

from collections.abc import Iterable

from bob.clients.openstack import COMPUTE
from bob.errors import Permanent
from bob.metal.provisioning import Clean, Node, OnMachine
from bob.operations.kind import DATA_LOSS, SafetyCheck
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.waiting import Deadline


class DeleteServer(Once):
    """Deletes the `server` that the machine had when the operator confirmed."""

    name = "server"
    title = "Delete its server"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        node, path = Node(context, deadline), f"/servers/{context.request.params['server']}"
        node.refuse_own()
        node.api.delete(COMPUTE, path)

        def is_gone() -> bool:
            server = (node.api.find(COMPUTE, path) or {}).get("server")
            if server and server["status"] == "ERROR" and not server["OS-EXT-STS:task_state"]:
                raise Permanent(f"Nova reported: {server.get('fault', {}).get('message')}")
            return not server

        node.wait("the deletion of the server", is_gone)


class ReleaseMetal(OnMachine):
    """Makes a machine available."""

    name = "release-metal"

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        yield SafetyCheck(DATA_LOSS, f"all disks of {request.target} are erased")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (DeleteServer(), Clean()) if request.params["server"] else (Clean(),)


KIND = ReleaseMetal()
