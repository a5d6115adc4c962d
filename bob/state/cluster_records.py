"""Read and write the cluster's records in Consul KV, and gather a view of the whole cluster.

`ClusterRecords` is the only writer of these keys:

bob/cluster          the inventory and its digest, without passwords and the toolchain mirror
bob/nodes/<node>     the node's desired state (`NodeSpec`)
bob/secret/…         tokens, gossip keys and CAs; for the robot only

`sense` builds a `ClusterView` with one request per kind of data, regardless of the number of nodes.
All networks and Nomad are queried concurrently. A Raft cluster that has just lost its leader blocks
until the timeout, and those timeouts must not add up when one host was the leader of several: its
instances are not rescheduled until there is a view.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Any, TypeVar

from bob import logs
from bob.clients.api import Operator, Quorum
from bob.clients.consul import Consul, KvEntry, Member, MemberStatus, Txn, TxnResult
from bob.clients.consul.txn import MAX_BYTES, MAX_OPERATIONS
from bob.clients.nomad import JobState, Node, Nomad, Server
from bob.errors import BobError, Conflict, Permanent
from bob.keys import (
    ACTIVE,
    AGENT_CAS,
    BACKUPS,
    CATALOGUE,
    CERTIFICATES_KEY,
    CLUSTER_KEY,
    ENVIRONMENTS,
    EVACUATION_KEY,
    FIREWALL_KEY,
    GENERATIONS,
    HA_HOSTS,
    HA_LEASES,
    HEALTH_NODES,
    NODES,
    ROUTINES,
    SATURATED_CPU,
    SECRETS_KEY,
    SERVICES,
    STORAGE,
    TUNING_KEY,
)
from bob.provision.secrets import Secrets, dump, parse
from bob.state import packing
from bob.state.view import IN_SERVICE, OPEN, ClusterView, ComputeHost, NodeSpec
from inventory import Cluster, NetworkName

if TYPE_CHECKING:
    from bob.provision.certificates import Authorities

ATTEMPTS = 5  # writes conflict only when an operator edits the same key by hand

LEADERS_OPERATIONS = MAX_OPERATIONS - 1  # per transaction; the leader adds a check of its lock
OPERATION_BYTES = 256  # overhead per transaction operation, on top of its value

Commit = Callable[[Txn], TxnResult]
T = TypeVar("T")


def too_much_at_once(operations: int, size: int) -> str:
    """Return why this many operations and bytes do not fit in one leader transaction, or ""."""
    if operations > LEADERS_OPERATIONS:
        return f"{operations} Consul keys would change; the limit is {LEADERS_OPERATIONS}"
    possible = (MAX_BYTES - operations * OPERATION_BYTES) * 3 // 4
    return f"{size} bytes would be written; the limit is {possible}" if size > possible else ""


class ClusterRecords:
    """Access to the cluster's records in Consul KV.

    Reads use `consul`, which needs read access. Writes go through `commit`; a leader passes
    `Elector.commit`.
    """

    def __init__(self, consul: Consul, commit: Commit = lambda txn: txn.commit()) -> None:
        self._consul = consul
        self._commit = commit

    def cluster(self) -> Cluster:
        """Return the inventory. Raises `Permanent` if this Consul is not part of a Bob cluster."""
        return _cluster(self._known(CLUSTER_KEY).value)

    def nodes(self) -> dict[str, NodeSpec]:
        """Return the desired state of every node."""
        return {
            entry.key.removeprefix(NODES): NodeSpec.model_validate_json(entry.value)
            for entry in self._consul.kv.list(NODES)
        }

    def secrets(self) -> Secrets:
        """Return the tokens and gossip keys."""
        return parse(self._known(SECRETS_KEY).value, SECRETS_KEY)

    def authorities(self) -> Authorities:
        """Return the CAs with their private keys."""
        from bob.provision.certificates import Authorities, KeyPair

        def pair(name: str) -> KeyPair:
            # Read certificate and key in one request, as a rotation replaces them together.
            found = {entry.key: entry for entry in self._consul.kv.list(AGENT_CAS[name])}
            keys = (f"{AGENT_CAS[name]}{half}.pem" for half in ("", "-key"))
            return KeyPair(*((found.get(key) or self._known(key)).value for key in keys))

        return Authorities(consul=pair("consul"), nomad=pair("nomad"))

    def set_node(self, name: str, spec: NodeSpec | None) -> None:
        """Set a node's desired state, or delete it if `spec` is None."""
        self.change(NODES + name, lambda _: spec.model_dump_json() if spec else None)

    def change_node(self, name: str, **changes: str | float | None) -> None:
        """Change the desired state of a known node."""

        def change(entry: KvEntry | None) -> str | None:
            if entry is None:
                raise Permanent(f"{NODES}{name} is gone", cure="Add the node again.")
            spec = NodeSpec.model_validate_json(entry.value)
            return spec.model_copy(update=changes).model_dump_json()

        self.change(NODES + name, change)

    def change_cluster(self, change: Callable[[Cluster], Cluster]) -> Cluster:
        """Apply `change` to the stored inventory and return the result."""

        def changed(entry: KvEntry | None) -> str | None:
            if entry is None:
                raise Permanent(f"{CLUSTER_KEY} is gone", cure="Write it again with: bob init")
            return cluster_record(change(_cluster(entry.value)))

        self.change(CLUSTER_KEY, changed)
        return self.cluster()

    def change_secrets(self, change: Callable[[Secrets], Secrets]) -> Secrets:
        """Apply `change` to the stored secrets and return the result."""

        def changed(entry: KvEntry | None) -> bytes | None:
            if entry is None:
                raise Permanent(f"{SECRETS_KEY} is gone", cure="Write it again with: bob init")
            return dump(change(parse(entry.value, SECRETS_KEY)))

        self.change(SECRETS_KEY, changed)
        return self.secrets()

    def put(self, key: str, value: bytes | str | None) -> None:
        """Set a key, or delete it if `value` is None."""
        self.change(key, lambda _: value)

    def delete_tree(self, prefix: str) -> None:
        """Delete everything below `prefix`, which ends with "/"."""
        if not prefix.endswith("/"):
            raise ValueError(f"{prefix!r} would also delete neighbouring keys")
        self._commit(self._consul.txn().delete_tree(prefix))

    def change(self, key: str, change: Callable[[KvEntry | None], bytes | str | None]) -> None:
        """Update a key by compare-and-set, retrying on conflict. Skips a write with no effect."""
        for _ in range(ATTEMPTS):
            entry = self._consul.kv.get(key)
            value = change(entry)
            content = value.encode() if isinstance(value, str) else value
            if content == (entry.value if entry else None):
                return
            txn = self._consul.txn()
            if content is not None:
                txn.cas(key, content, entry.modify_index if entry else 0)
            elif entry is not None:
                txn.delete_cas(key, entry.modify_index)
            if self._commit(txn).ok:
                return
        raise Conflict(f"{key} was changed concurrently {ATTEMPTS} times")

    def _known(self, key: str) -> KvEntry:
        entry = self._consul.kv.get(key)
        if entry is None:
            raise Permanent(
                f"Consul has no {key}", cure="Was the cluster created by bob init? Run it again."
            )
        return entry


@lru_cache(maxsize=1)
def _cluster(record: bytes) -> Cluster:
    """Parse the inventory record. Cached, as parsing is a sixth of a view's cost (measured)."""
    inventory = json.loads(record)["inventory"]
    if disks := packing.unpack(inventory.pop("disks", None)):
        for node, its in zip(inventory["nodes"], disks, strict=True):
            node["disks"] = its
    return Cluster.model_validate(inventory)


def cluster_record(cluster: Cluster) -> str:
    """Serialize the inventory for `bob/cluster`, packing the nodes' disks if it is large."""
    document = public_inventory(cluster)
    if len(text := json.dumps(document, indent=2)) <= packing.LARGE:
        return text
    inventory = document["inventory"]
    inventory["disks"] = packing.pack([node.pop("disks", []) for node in inventory["nodes"]])
    return packing.compact(document)


def public_inventory(cluster: Cluster) -> dict[str, Any]:
    """Return the inventory as stored in Consul: with its digest, without inline passwords.

    The mirror URL is also omitted: it may contain credentials, and only the workstation uses it.
    """
    content = cluster.model_dump(
        mode="json",
        exclude={"toolchain": {"mirror"}, "nodes": {"__all__": {"bmc": {"password"}}}},
    )
    return {"digest": cluster.digest(), "inventory": content}


def sense(
    networks: Mapping[NetworkName, Consul],
    nomad: Nomad,
    now: Callable[[], float] = time.time,
) -> ClusterView:
    """Gather a view of the whole cluster. Sources that do not respond appear as unknown.

    The KV store on mgmt is required: raises `Unreachable` without it, since nothing could be
    recorded either.
    """
    with ThreadPoolExecutor(len(networks) + 1, "look") as pool:
        pools = {network: pool.submit(_network, consul) for network, consul in networks.items()}
        scheduler = pool.submit(_nomad, nomad)
        return _view(
            networks[NetworkName.MGMT],
            {network: asked.result() for network, asked in pools.items()},
            scheduler.result(),
            now,
        )


@dataclass(frozen=True, slots=True)
class _Network:
    """The responses of one network's Consul. None means no response."""

    members: tuple[Member, ...] | None
    quorum: Quorum


@dataclass(frozen=True, slots=True)
class _Nomad:
    """The responses of Nomad. None means no response."""

    gossip: tuple[Server, ...] | None
    nodes: tuple[Node, ...] | None
    jobs: tuple[JobState, ...] | None
    volumes: tuple[tuple[str, str], ...] | None
    quorum: Quorum


def _network(consul: Consul) -> _Network:
    return _Network(_ask(consul.agent.members), _quorum(consul.operator))


def _nomad(nomad: Nomad) -> _Nomad:
    """Query Nomad. If listing nodes fails, skip jobs and volumes to avoid more timeouts."""
    nodes = _ask(nomad.state.nodes)
    return _Nomad(
        gossip=_ask(nomad.state.servers),
        nodes=nodes,
        jobs=None if nodes is None else _ask(nomad.state.job_states),
        volumes=None if nodes is None else _ask(nomad.state.host_volumes),
        quorum=_quorum(nomad.operator),
    )


def _view(
    mgmt: Consul,
    networks: Mapping[NetworkName, _Network],
    scheduler: _Nomad,
    now: Callable[[], float],
) -> ClusterView:
    records = ClusterRecords(mgmt)
    nodes = scheduler.nodes or ()
    known = _by_name(nodes)
    cluster = records.cluster()
    failing = _ask(mgmt.catalog.failing) or ()
    loads = saturated_hosts(mgmt) if failing else {}
    firewall = mgmt.kv.get(FIREWALL_KEY)
    return ClusterView(
        now=now(),
        cluster=cluster,
        specs=records.nodes(),
        members={
            network: {member.name: member for member in found.members}
            for network, found in networks.items()
            if found.members is not None
        },
        consul={network: found.quorum for network, found in networks.items()},
        nomad=scheduler.quorum,
        nodes=known,
        former_nodes=tuple(node for node in nodes if node is not known[node.name]),
        nomad_gossip={
            server.name: server.status == MemberStatus.ALIVE for server in scheduler.gossip or ()
        },
        volumes=_volumes(nodes, scheduler.volumes or ()),
        jobs={job.id: job for job in scheduler.jobs or ()},
        services={
            entry.key.removeprefix(SERVICES): entry.json() for entry in mgmt.kv.list(SERVICES)
        },
        catalogue=stored_catalogue(mgmt),
        generations={
            entry.key.removeprefix(GENERATIONS): int(entry.value)
            for entry in mgmt.kv.list(GENERATIONS)
        },
        certificates_until=until.json()["until"]
        if (until := mgmt.kv.get(CERTIFICATES_KEY))
        else None,
        tuning=tuning.json() if (tuning := mgmt.kv.get(TUNING_KEY)) else None,
        backups={e.key.removeprefix(BACKUPS): e.value for e in mgmt.kv.list(BACKUPS)},
        environments={
            e.key.removeprefix(ENVIRONMENTS): e.value for e in mgmt.kv.list(ENVIRONMENTS)
        },
        compute=compute_hosts(mgmt) if cluster.compute_ha else {},
        routines=_documents(mgmt, ROUTINES),
        storage=_documents(mgmt, STORAGE),
        held={
            entry.key.removeprefix(ACTIVE): entry.value.decode() for entry in mgmt.kv.list(ACTIVE)
        },
        failing=failing,
        starts_deferred=bool(cluster.compute_ha and mgmt.kv.get(EVACUATION_KEY)),
        saturated=frozenset(check.node for check in failing if loads.get(check.node)),
        nomad_known=scheduler.nodes is not None and scheduler.jobs is not None,
        firewall=firewall.value.decode(errors="replace") if firewall else "",
    )


def stored_catalogue(consul: Consul) -> dict[str, str]:
    """Return the files of operator-added services by path, such as "web/service.yaml"."""
    return {
        entry.key.removeprefix(CATALOGUE): entry.value.decode(errors="replace")
        for entry in consul.kv.list(CATALOGUE)
    }


def compute_hosts(consul: Consul) -> dict[str, ComputeHost]:
    """Return the compute nodes with a lease. Skips unreadable entries, which other code reports."""
    leases, records = _documents(consul, HA_LEASES), _documents(consul, HA_HOSTS)
    return {
        name: ComputeHost(
            vms=len(lease.get("vms", ())),
            stage=str(records.get(name, {}).get("stage", IN_SERVICE)),
            empty=lease.get("phase") == OPEN and not lease.get("vms"),
        )
        for name, lease in leases.items()
    }


def saturated_hosts(consul: Consul) -> dict[str, bool]:
    """Return, by node, whether its healthcheck reports saturated CPUs."""
    return {
        node: any(found.get("subject") == SATURATED_CPU for found in record.get("findings", ()))
        for node, record in _documents(consul, HEALTH_NODES).items()
    }


def _documents(consul: Consul, prefix: str) -> dict[str, Mapping[str, Any]]:
    found: dict[str, Mapping[str, Any]] = {}
    for entry in consul.kv.list(prefix):
        try:
            document = entry.json()
        except ValueError:
            continue
        if isinstance(document, dict):
            found[entry.key.removeprefix(prefix)] = document
    return found


def _quorum(operator: Operator) -> Quorum:
    raft = _ask(lambda: operator.raft(stale=True))
    # Without a leader, the autopilot request blocks until the timeout.
    health = _ask(operator.autopilot) if raft and raft.leader else None
    return Quorum(raft, health)


def _by_name(nodes: tuple[Node, ...]) -> dict[str, Node]:
    """Index nodes by name. A reinstalled node has two ids for a day; the ready one wins."""
    found: dict[str, Node] = {}
    for node in nodes:
        if node.name not in found or node.ready:
            found[node.name] = node
    return found


def _volumes(
    nodes: tuple[Node, ...], volumes: tuple[tuple[str, str], ...]
) -> dict[str, tuple[str, ...]]:
    """Group volume names by node name, including those of a node's earlier installations."""
    names = {node.id: node.name for node in nodes}
    found: dict[str, tuple[str, ...]] = {}
    for node, volume in volumes:
        if node in names:
            found[names[node]] = (*found.get(names[node], ()), volume)
    return found


def _ask(question: Callable[[], T]) -> T | None:
    try:
        return question()
    except BobError as error:
        logs.get().warning("unknown", error=str(error))
        return None
