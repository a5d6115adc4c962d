"""Find and purge a node's traces in the cluster.

A node appears in each network's gossip and catalog, in Nomad (as a server, and as a client with one
id per installation), in every Raft cluster it joined, in the ACLs, and in Bob's own records.
`traces` lists all of these and `forget` removes them; both are idempotent. Finished operations keep
the node's name.
"""

from __future__ import annotations

from collections.abc import Iterator

from bob.clients.consul import Consul
from bob.keys import (
    CERTIFICATES,
    FACTS,
    HA_LEASES,
    HA_ORDERS,
    HEALTH,
    NAS_REPORTS,
    NODES,
    PAYLOADS,
    TASKS,
)
from bob.members.servers.retire import leave
from bob.operations.step import LeaderContext
from bob.provision.access import node_accessors, node_policies
from bob.provision.certificates import NOMAD_REGION
from bob.provision.policies import HA_FOLDERS
from bob.provision.secrets import Secrets
from bob.state import bmc_accounts as accounts
from bob.state.cluster_records import ClusterRecords
from inventory import NetworkName
from inventory.values import FrozenMapping


def traces(context: LeaderContext, node: str) -> tuple[str, ...]:
    """Describe each place where the node is still known. The result is empty once it is purged."""
    return (
        *(where for network in context.networks for where in _in_consul(context, network, node)),
        *_in_nomad(context, node),
        *_in_records(context.consul, context.records, node),
    )


def forget(context: LeaderContext, node: str) -> None:
    """Remove every trace of a node that no longer runs or votes, Bob's own records last.

    Gossip takes a moment to converge, so poll `traces` until it is empty.
    """
    cluster = context.records.cluster()
    generation = context.records.secrets().generation
    leave_rafts(context, node)
    for network, consul in context.networks.items():
        # Leave gossip before the catalog, or Consul's leader would register the member again.
        if any(member.name == node for member in consul.agent.members()):
            consul.agent.force_leave(node)
        if any(known.name == node for known in consul.catalog.nodes()):
            consul.catalog.deregister(node)
        for key in _of_compute_host(node):
            consul.kv.delete(key)
        for accessor in node_accessors(cluster, network, node, generation):
            consul.acl.delete_token(accessor)
        for policy in node_policies(node):
            consul.acl.delete_policy(policy)
    _forget_in_nomad(context, node)
    _forget_records(context.records, node)


def leave_rafts(context: LeaderContext, node: str) -> None:
    """Remove the node from every Raft cluster. A node still running as a server will rejoin.

    Raises `Temporary` if the remaining servers would have no quorum.
    """
    for name, operator in context.operators.items():
        leave(operator, node, name)


def without_node(secrets: Secrets, node: str) -> Secrets:
    """Return a copy of the secrets without the node's tokens."""
    return secrets.model_copy(
        update={
            field: FrozenMapping(
                {name: value for name, value in getattr(secrets, field).items() if name != node}
            )
            for field in (
                "consul_agents",
                "nomad_agents",
                "bob_agents",
                "healthchecks",
                "compute_ha",
            )
        }
    )


def _in_consul(context: LeaderContext, network: NetworkName, node: str) -> Iterator[str]:
    consul = context.networks[network]
    if any(member.name == node for member in consul.agent.members()):
        yield f"a member of {network.value}"
    if any(known.name == node for known in consul.catalog.nodes()):
        yield f"in the catalog of {network.value}"
    if any(peer.name == node for peer in consul.operator.raft().peers):
        yield f"a Raft peer of {network.value}"
    if keys := [key for key in _of_compute_host(node) if consul.kv.get(key)]:
        yield f"in {', '.join(keys)} on {network.value}"
    generation = context.records.secrets().generation
    accessors = node_accessors(context.records.cluster(), network, node, generation)
    if consul.acl.accessors().intersection(accessors):
        yield f"with tokens on {network.value}"


def _in_nomad(context: LeaderContext, node: str) -> Iterator[str]:
    nomad = context.nomad
    if any(known.name == node for known in nomad.state.nodes()):
        yield "a Nomad client"
    if any(server.name == node for server in nomad.state.servers()):
        yield "a Nomad server"
    if any(peer.name == node for peer in nomad.operator.raft().peers):
        yield "a Raft peer of Nomad"


def _in_records(consul: Consul, records: ClusterRecords, node: str) -> Iterator[str]:
    keys = [key for key in _keys(node) if consul.kv.get(key)]
    keys += [key for folder in _folders(node) for key in consul.kv.keys(folder)]
    if keys:
        yield f"in {', '.join(keys)}"
    if node in accounts.known(consul):
        yield "in the BMC credentials"
    if without_node(secrets := records.secrets(), node) != secrets:
        yield "in the secrets"
    if (cluster := records.cluster()).without(node) != cluster:
        yield "in the inventory"


def _forget_in_nomad(context: LeaderContext, node: str) -> None:
    nomad = context.nomad
    for server in nomad.state.servers():
        if server.name == node:
            nomad.operator.force_leave(f"{node}.{NOMAD_REGION}", prune=True)
    for known in nomad.state.nodes():
        if known.name == node:
            nomad.nodes.purge(known.id)


def _forget_records(records: ClusterRecords, node: str) -> None:
    for folder in _folders(node):
        records.delete_tree(folder)
    for key in _keys(node):
        records.put(key, None)
    accounts.forget(records, node)
    records.change_secrets(lambda secrets: without_node(secrets, node))
    records.change_cluster(lambda cluster: cluster.without(node))


def _folders(node: str) -> tuple[str, ...]:
    return (f"{TASKS}{node}/", f"{PAYLOADS}{node}/")


def _keys(node: str) -> tuple[str, ...]:
    own = (FACTS, NAS_REPORTS, CERTIFICATES, f"{HEALTH}nodes/", *HA_FOLDERS, NODES)
    return tuple(f"{folder}{node}" for folder in own)


def _of_compute_host(node: str) -> tuple[str, ...]:
    """Return the keys that computeha stores for a compute node on every network."""
    return (f"{HA_LEASES}{node}", f"{HA_ORDERS}{node}")
