"""A point-in-time view of the cluster: the input of preconditions, safety checks and duties.

This module does no I/O. Views are built by `sense`, or by the simulations.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

from pydantic import BaseModel, ConfigDict

from bob.clients.api import Quorum
from bob.clients.consul import Check, Member, MemberStatus
from inventory import Cluster, NetworkName

if TYPE_CHECKING:
    from bob.clients.nomad import JobState, Node

SERVER, CLIENT = "server", "client"
JOINING, MEMBER, MAINTENANCE, LEAVING = "joining", "member", "maintenance", "leaving"
IN_SERVICE, FENCED = "in service", "fenced"
OPEN = "open"  # the phase of a host where virtual machines may run
RECOVERY = "recovery"  # a routine during a disaster recovery; it lists the `stopped` services
WAITING = ("fencing", "evacuating", "unfencing")  # the host's VMs are waiting to be restarted


class NodeSpec(BaseModel):
    """A node's desired state, stored in `bob/nodes/<node>`.

    - `role`: server or client.
    - `state`: joining, member, maintenance or leaving.
    - `before`: a leaving node's previous state, restored if the removal is rolled back.
    - `server_since`: the id of the operation that last promoted it; ids sort by time.
    - `certificates_until`: set if the node missed a certificate rotation; the Unix time at which
      its own certificates may expire.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    role: str = CLIENT
    zone: str
    state: str = "member"
    before: str = ""
    server_since: str = ""
    certificates_until: float | None = None


@dataclass(frozen=True)
class ComputeHost:
    """Compute HA's state for one node.

    `vms` is the latest VM count, and `stage` a `computeha.model.Stage` such as "in service" or
    "fenced". `empty` means that the host was open and ran no VMs. A host that has killed its VMs
    also reports none, but is closed.
    """

    vms: int = 0
    stage: str = IN_SERVICE
    empty: bool = False

    @property
    def holds_vms(self) -> bool:
        """Whether the host has VMs that are running, or waiting to restart here or elsewhere."""
        return not self.empty and (self.waits or (self.vms > 0 and self.stage != FENCED))

    @property
    def waits(self) -> bool:
        """Whether VMs may be down until compute HA is done with the host."""
        return self.stage in WAITING


@dataclass(frozen=True)
class ClusterView:
    """The desired and observed state of the cluster.

    - `now`: Unix time in seconds.
    - `members`: each network's gossip members by name. Unreachable networks are missing.
    - `consul`: each network's quorum.
    - `nodes`: Nomad's nodes by name. Of several with one name, the ready one is here and the others
      are in `former_nodes`.
    - `nomad_gossip`: whether each server in Nomad's gossip is alive. A dead one appears alive for
      about 35 s.
    - `jobs`: all Nomad jobs by id.
    - `services`: the desired states in `bob/services/`, as JSON documents.
    - `catalogue`: the files of operator-added services by path ("web/service.yaml").
    - `generations`: the newest generation number of each service that has one.
    - `volumes`: the names of Nomad's host volumes, which are not replicated, by node.
    - `tuning`: the size-dependent settings last written (`bob.upkeep.tuning.steps`).
    - `certificates_until`: the earliest certificate expiry (Unix time), or None if not recorded.
    - `backups`: the record of each service that has backups (`bob.database.backups`).
    - `compute`: the nodes known to compute HA; empty if it is disabled.
    - `storage`: the documents in `bob/storage/`, by last key segment (`bob.storage.record`).
    - `held`: the operation that holds each locked scope.
    - `failing`: the critical service checks.
    - `saturated`: the nodes with a failing check whose CPUs are saturated.
    - `starts_deferred`: whether further service instances wait for an evacuation.
    - `nomad_known`: False if Nomad did not respond.
    - `firewall`: the published policy as JSON (`bob.firewall.policy`), or empty.
    """

    now: float
    cluster: Cluster
    specs: Mapping[str, NodeSpec]
    members: Mapping[NetworkName, Mapping[str, Member]] = field(default_factory=dict)
    consul: Mapping[NetworkName, Quorum] = field(default_factory=dict)
    nomad: Quorum = field(default_factory=Quorum)
    nodes: Mapping[str, Node] = field(default_factory=dict)
    former_nodes: tuple[Node, ...] = ()
    nomad_gossip: Mapping[str, bool] = field(default_factory=dict)
    jobs: Mapping[str, JobState] = field(default_factory=dict)
    services: Mapping[str, Mapping[str, object]] = field(default_factory=dict)
    catalogue: Mapping[str, str] = field(default_factory=dict)
    generations: Mapping[str, int] = field(default_factory=dict)
    volumes: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    tuning: Mapping[str, object] | None = None
    certificates_until: float | None = None
    backups: Mapping[str, bytes] = field(default_factory=dict)
    environments: Mapping[str, bytes] = field(default_factory=dict)
    routines: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    compute: Mapping[str, ComputeHost] = field(default_factory=dict)
    storage: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    held: Mapping[str, str] = field(default_factory=dict)
    failing: tuple[Check, ...] = ()
    saturated: frozenset[str] = frozenset()
    starts_deferred: bool = False
    nomad_known: bool = True
    firewall: str = ""

    @cached_property
    def servers(self) -> tuple[str, ...]:
        """Names of the nodes that should be servers, in the order of the inventory."""
        return tuple(
            n.name
            for n in self.cluster.nodes
            if n.name in self.specs and self.specs[n.name].role == SERVER
        )

    @cached_property
    def clients(self) -> tuple[str, ...]:
        """Names of the nodes that should be clients."""
        return tuple(
            n.name
            for n in self.cluster.nodes
            if n.name in self.specs and self.specs[n.name].role == CLIENT
        )

    @property
    def quorums(self) -> Mapping[str, Quorum]:
        """Every Raft cluster by display name, such as "Consul mgmt" or "Nomad"."""
        consul = {f"Consul {network.value}": quorum for network, quorum in self.consul.items()}
        return {**consul, "Nomad": self.nomad}

    def alive(self, node: str, network: NetworkName = NetworkName.MGMT) -> bool:
        """Return whether the node is alive in a network's gossip."""
        member = self.members.get(network, {}).get(node)
        return member is not None and member.status is MemberStatus.ALIVE

    def gone(self, node: str) -> bool:
        """Return whether gossip on mgmt responded and does not list the node as alive."""
        return NetworkName.MGMT in self.members and not self.alive(node)

    def whole(self, node: str) -> bool:
        """Return whether the node is alive on every network and ready in Nomad."""
        everywhere = all(self.alive(node, network) for network in self.cluster.network_names())
        return everywhere and node in self.nodes and self.nodes[node].ready

    def votes(self, node: str) -> bool:
        """Return whether the node is a voter in every Raft cluster."""
        return all(node in quorum.voters for quorum in self.quorums.values())

    def zones(self) -> Counter[str]:
        """Count the servers in each zone."""
        return Counter(self.specs[name].zone for name in self.servers)
