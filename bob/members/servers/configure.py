"""Reconfigure a node as a server or a client through its agent."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from bob.operations.step import OperationContext
from bob.provision import access
from bob.provision.agents import (
    BOB_UNIT,
    HA_UNIT,
    NOMAD_UNIT,
    OWN_UNITS,
    consul_agent,
    consul_agents,
    own_units,
)
from bob.provision.node_files import HA_FILES, HA_STATE
from bob.state.node_material import encode_files, wanted_files
from bob.state.view import ClusterView
from bob.waiting import Deadline
from inventory import Cluster

TASK = "configure"


def configure(
    context: OperationContext,
    node: str,
    servers: Sequence[str],
    step: str,
    deadline: Deadline,
    *,
    forget_raft: bool = False,
) -> None:
    """Send `node` its configuration for this set of servers, and restart the affected units.

    Set `forget_raft` when demoting a server. Nomad has left its Raft cluster by then, so it
    restarts first. If the operation has failed before, Nomad may be the cause, and the task does
    not wait for it again.
    """
    grant(context, node, servers)
    files = wanted_files(context.consul, context.records, node, servers)
    units = [agent.unit for agent in consul_agents(context.records.cluster())]
    order = [NOMAD_UNIT, *units] if forget_raft else [*units, NOMAD_UNIT]
    silent = unheard(context.view(), node)
    if forget_raft and context.operation.failures:
        silent.append(NOMAD_UNIT)
    args = {
        "forget_raft": forget_raft,
        "unheard": silent,
        **daemons(context.records.cluster(), node, servers, order),
    }
    context.tasks.start(node, step, TASK, args, encode_files(files))
    context.tasks.wait(node, step, deadline)


def unheard(view: ClusterView, node: str) -> list[str]:
    """Return the node's Consul units that cannot join because it is down on their network.

    One dead NIC must not block the rest of this node's update, or the nodes after it.
    """
    return [consul_agent(net).unit for net in view.members if not view.alive(node, net)]


def daemons(
    cluster: Cluster, node: str, servers: Sequence[str], agents: Sequence[str] = ()
) -> dict[str, Any]:
    """Build the task arguments that restart `agents` and then Bob's own daemons.

    Where computeha is not needed, it is stopped and its state is deleted: stale state would later
    make it kill VMs that were started in its absence.
    """
    own = own_units(cluster, cluster.node(node), server=node in servers)
    useless = [unit for unit in OWN_UNITS if unit not in own]
    return {
        "stop": useless,
        "remove": [*HA_FILES, *(HA_STATE if HA_UNIT in useless else ())],
        "restart": [*agents, *(unit for unit in own if unit != BOB_UNIT)],
    }


def grant(context: OperationContext, node: str, servers: Sequence[str]) -> None:
    """Reconcile the node's Consul policies and tokens with its role, given these servers."""
    records = context.records
    cluster, secrets = records.cluster(), records.secrets()
    for network, consul in context.networks.items():
        access.grant(consul.acl, access.rights_of(cluster, network, node, servers, secrets))
        for accessor in access.surplus(cluster, network, node, servers, secrets):
            consul.acl.delete_token(accessor)


def servers_of(view: ClusterView, *, adding: str = "", without: str = "") -> tuple[str, ...]:
    """Return the servers in inventory order, optionally with one added or removed."""
    wanted = {*view.servers, adding} - {without}
    return tuple(node.name for node in view.cluster.nodes if node.name in wanted)
