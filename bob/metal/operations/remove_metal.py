"""`bob metal rm`: deletes a machine from Ironic, without touching its disks or its power."""

from __future__ import annotations

from bob.clients.openstack import BARE_METAL
from bob.errors import Permanent
from bob.metal import machines
from bob.metal.provisioning import Node, OnMachine
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.waiting import Deadline


class Forget(Once):
    """Deletes the node, unless it is in use. A node of the cluster is always deleted."""

    name = "forget"
    title = "Delete it from Ironic"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        node = Node(context, deadline)
        found = node.api.find(BARE_METAL, node.path)
        if found and not machines.own_node(found, context.records.cluster()):
            if found["instance_uuid"]:
                raise Permanent(f"it is in use; first run: bob metal release {context.target}")
            if found["target_provision_state"] and not machines.has_failed(found):
                raise Permanent(f"Ironic is working on it: {found['provision_state']}")
        node.forget()


class RemoveMetal(OnMachine):
    """Removes a machine."""

    name = "remove-metal"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Forget(),)


KIND = RemoveMetal()
