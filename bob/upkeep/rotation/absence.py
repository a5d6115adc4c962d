"""Nobody is locked out: a node that is away while keys are replaced is waited for.

It comes back with what it had. When that is of no use any more, it reaches nobody that could give
it the new ones. Whoever was away when the operation was recorded had to be accepted by name.
"""

from __future__ import annotations

from bob.errors import PreflightRefused
from bob.members.servers.step import LOOK_SECONDS
from bob.operations.step import OperationContext
from bob.state.view import FENCED, ClusterView
from bob.waiting import Deadline, wait_for
from inventory.names import COMPUTE

ABSENT_NODES = "absent-nodes"
RETURN_SECONDS = 900.0  # big hosts take ten minutes to boot
CURE = (
    "Bring it back, then: bob op retry. Or: bob op abort, which leaves both old and new keys valid."
)


def absent(view: ClusterView) -> list[str]:
    """The nodes that are not alive on every network."""
    networks = view.cluster.network_names()
    return [
        name for name in view.specs if not all(view.alive(name, network) for network in networks)
    ]


def keeping_vms(view: ClusterView) -> dict[str, str]:
    """Compute hosts that are cut off from mgmt alone, and the networks where they are alive.

    Their VMs run on, thanks to a lease that they renew there. No new token can be brought to them.
    """
    found = {}
    for node in view.cluster.nodes:
        host = view.compute.get(node.name)
        fenced = host is not None and host.stage == FENCED
        if COMPUTE not in node.roles or fenced or view.alive(node.name):
            continue
        if networks := [n.value for n in view.cluster.network_names() if view.alive(node.name, n)]:
            found[node.name] = ", ".join(networks)
    return found


def refuse_to_kill(view: ClusterView) -> None:
    """Raise `PreflightRefused` when VMs would die with the old tokens, whatever was accepted."""
    for name, networks in keeping_vms(view).items():
        raise PreflightRefused(
            f"{name} is unreachable on mgmt but alive on {networks}, and its VMs are running: "
            "without its token it could not renew its lease, and would kill them within seconds",
            cure="Repair its mgmt network, or power it off and wait until its VMs are evacuated "
            "(bob ha status). Then try again.",
        )


def accepted(context: OperationContext) -> bool:
    """Whoever is away is left behind."""
    return ABSENT_NODES in context.operation.accepted


def lacking(context: OperationContext) -> str:
    """Who would be locked out now; "" when nobody."""
    away = [] if accepted(context) else absent(context.view())
    return f"{', '.join(away)} down: it would be locked out" if away else ""


def await_everybody(context: OperationContext, deadline: Deadline) -> None:
    """Wait until nobody would be locked out. Raises `DeadlinePassed`."""

    def complete() -> bool:
        reason = lacking(context)
        if reason:
            context.say(f"waiting: {reason}")
        return not reason

    wait_for(complete, what="every node up", deadline=deadline, interval=LOOK_SECONDS, cure=CURE)
