"""Drives one node through Ironic's provision states, for the operations on machines."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus

from bob.clients.http import Unreachable
from bob.clients.openstack import BARE_METAL, Json
from bob.errors import GuardRefused, Permanent
from bob.metal import machines
from bob.operations.kind import Kind
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext
from bob.projects.api import Api
from bob.state import slots
from bob.state.view import ClusterView
from bob.waiting import Deadline, wait_for

POLL_SECONDS, AT_ONCE = 5.0, 5
CLEAN_SECONDS = 3 * 86400.0  # overwriting a 24 TB disk takes a day and a half


class Node:
    """The Ironic node that an operation is about. Methods raise `BobError`."""

    def __init__(self, context: OperationContext, deadline: Deadline) -> None:
        self.api, self.id = Api(context), str(context.request.params["id"])
        self.path = f"/nodes/{self.id}"
        self._context, self._deadline = context, deadline

    def read(self) -> Json:
        """Return its document."""
        return self.api.ask(BARE_METAL, "GET", self.path)

    def refuse_own(self) -> None:
        """Raise `GuardRefused` if it is a node of the cluster."""
        if own := machines.own_node(self.read(), self._context.records.cluster()):
            raise GuardRefused(f"{self._context.target} is the node {own} of this cluster")

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        """Poll a condition, also through an outage of an API."""

        def holds() -> bool:
            with suppress(Unreachable):
                return bool(condition())
            return False

        wait_for(holds, what=what, deadline=self._deadline, interval=POLL_SECONDS)

    def change(self, method: str, path: str, body: object = None) -> None:
        """Send a request, and repeat it while Ironic's conductor has the node locked."""
        locked = (HTTPStatus.CONFLICT,)

        def accepted() -> bool:
            answer = self.api.request(BARE_METAL, method, self.path + path, body, accept=locked)
            return answer.status not in locked

        limit = Deadline(300, self._context.clock)
        wait_for(accepted, what="Ironic's lock on the node", deadline=limit, interval=POLL_SECONDS)

    def settled(self) -> Json:
        """Wait until no provisioning action is running, and return its document."""
        node: Json = {}

        def is_idle() -> bool:
            node.update(self.read())
            self._context.say(f"{self._context.target}: {node['provision_state']}")
            return machines.has_failed(node) or not node["target_provision_state"]

        self.wait(f"Ironic's work on {self._context.target}", is_idle)
        return node

    def provision(self, verb: str, wanted: str) -> None:
        """Run a provisioning action, which must end in the state `wanted`."""
        self.change("PUT", "/states/provision", {"target": verb})
        if (node := self.settled())["provision_state"] != wanted:
            raise Permanent(f"Ironic reported: {node['last_error'] or node['provision_state']}")

    def forget(self) -> None:
        """Delete it from Ironic in any state. Its disks and its power stay as they are."""
        if self.api.find(BARE_METAL, self.path):
            self.change("PUT", "/maintenance", {"reason": "it is being removed"})
            self.change("DELETE", "")


class Clean(Once):
    """Makes a machine available, for which Ironic erases its disks."""

    name = "clean"
    title = "Erase its disks"
    timeout = CLEAN_SECONDS

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        node = Node(context, deadline)
        node.refuse_own()
        found = node.settled()
        if (state := found["provision_state"]) == machines.AVAILABLE:
            return
        if (found["instance_uuid"] or "") not in ("", context.request.params.get("server")):
            raise Permanent(f"{context.target} is in use by the server {found['instance_uuid']}")
        if found["fault"] == "clean failure":
            node.change("DELETE", "/maintenance")
        if state in (machines.ACTIVE, "deploy failed", "error"):
            node.provision("deleted", machines.AVAILABLE)
            return
        if state != machines.MANAGEABLE:
            node.provision("manage", machines.MANAGEABLE)
        node.provision("provide", machines.AVAILABLE)


class OnMachine(Kind):
    """An operation on the machine with the parameter `id`. The target is its name."""

    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return f"metal/{request.target}", slots.scope("metal", request.target)

    def check(self, request: Request, view: ClusterView) -> None:
        slots.check(view, "metal", AT_ONCE)
