"""Wait for nodes that are down during a rotation, so that they are not locked out.

A node returns with its old credentials. Once those are revoked, it cannot reach any server to get
the new ones. Requesting a rotation while a node is down requires `--accept absent-nodes`.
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
    """Return the nodes that are down on at least one network."""
    networks = view.cluster.network_names()
    return [
        name for name in view.specs if not all(view.alive(name, network) for network in networks)
    ]


def keeping_vms(view: ClusterView) -> dict[str, str]:
    """Map each unfenced compute host that is cut off from mgmt to the networks where it is alive.

    Its VMs keep running because it renews its lease on those networks, but it cannot receive a new
    token.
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
    """Raise `PreflightRefused` if revoking the old tokens would kill VMs. Cannot be overridden."""
    for name, networks in keeping_vms(view).items():
        raise PreflightRefused(
            f"{name} is unreachable on mgmt but alive on {networks}, and its VMs are running: "
            "without its token it could not renew its lease, and would kill them within seconds",
            cure="Repair its mgmt network, or power it off and wait until its VMs are evacuated "
            "(bob ha status). Then try again.",
        )


def accepted(context: OperationContext) -> bool:
    """Return whether the operator has accepted that nodes that are down get locked out."""
    return ABSENT_NODES in context.operation.accepted


def lacking(context: OperationContext) -> str:
    """Describe the nodes that would be locked out now, or return "" if there are none."""
    away = [] if accepted(context) else absent(context.view())
    return f"{', '.join(away)} down: it would be locked out" if away else ""


def await_everybody(context: OperationContext, deadline: Deadline) -> None:
    """Wait until no node would be locked out. Raises `DeadlinePassed`."""

    def complete() -> bool:
        reason = lacking(context)
        if reason:
            context.say(f"waiting: {reason}")
        return not reason

    wait_for(complete, what="every node up", deadline=deadline, interval=LOOK_SECONDS, cure=CURE)
