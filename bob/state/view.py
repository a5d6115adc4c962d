"""The cluster at one moment, for everything that judges it: checks, guards, keeper, reconciler.

Nothing here asks anybody: `sense` makes a view, and the simulations do.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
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
WAITING = ("fencing", "evacuating", "unfencing")  # VMs of the host are about to start somewhere


class NodeSpec(BaseModel):
    """What a node should be, as kept in `bob/nodes/<node>`.

    `role` is server or client. `state` is joining, member, maintenance or leaving. `server_since`
    is the id of the operation that made it a server last; ids rise with time. It was away while
    certificates were replaced when `certificates_until` is set: its own may end then (Unix time).
    `before` is the state that a leaving node had; it has it again when it stays after all.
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
    """What compute HA knows of a node: how many VMs ran there when they were counted last, and how
    far it is with it ("in service", "fenced", …; see `computeha.model.Stage`). `empty`: it was open
    and ran none. One that has killed its VMs says that it runs none, too, but is closed."""

    vms: int = 0
    stage: str = IN_SERVICE
    empty: bool = False

    @property
    def holds_vms(self) -> bool:
        """There are VMs, or some wait to be started here or elsewhere."""
        return not self.empty and (self.waits or (self.vms > 0 and self.stage != FENCED))

    @property
    def waits(self) -> bool:
        """VMs may be down until compute HA is done with the host."""
        return self.stage in WAITING


@dataclass(frozen=True)
class ClusterView:
    """What is desired and what is seen.

    `now` is Unix time in seconds. `members` are the gossip members of each network by name;
    `consul` the quorum of each network; `nodes` Nomad's nodes by name (the ready one of several;
    the others are `former_nodes`); `nomad_gossip` who is in the gossip of Nomad's servers, and
    whether alive (a dead one for about 35 s more); `jobs` all jobs of Nomad by id; `services` the
    desired states in `bob/services/` (JSON documents).
    `catalogue` has the services that operators added: texts by path ("web/service.yaml").
    `generations` is the number of the newest configuration of each service that has one.
    `volumes` names the volumes that Nomad made on a host, and which are nowhere else, by node.
    `tuning` are the settings by size that were written last (`bob.upkeep.tuning.steps`).
    `certificates_until` is when the first certificate ends (Unix time), None when nobody noted it.
    `backups` has a record for each service that has backups (`bob.database.backups`).
    `compute` has the compute nodes that compute HA knows; none in a cluster without it.
    `storage` has what `bob/storage/` holds, by its last word (`bob.storage.record`).
    `failing` are the critical checks of services, and `saturated` those of their nodes whose CPUs
    are saturated. `starts_deferred`: further instances of services wait for an evacuation.
    `firewall` is the published policy as JSON (`bob.firewall.policy`), or empty.
    `held` maps each held scope to the operation that holds it. A network that could not be asked
    is missing in `members`; `nomad_known` is False when Nomad gave no answer.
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

    @property
    def servers(self) -> tuple[str, ...]:
        """Names of the nodes that should be servers, in the order of the inventory."""
        return tuple(
            n.name
            for n in self.cluster.nodes
            if n.name in self.specs and self.specs[n.name].role == SERVER
        )

    @property
    def clients(self) -> tuple[str, ...]:
        """Names of the members that should be no servers."""
        return tuple(
            n.name
            for n in self.cluster.nodes
            if n.name in self.specs and self.specs[n.name].role == CLIENT
        )

    @property
    def quorums(self) -> Mapping[str, Quorum]:
        """Every raft by a name for people: "Consul mgmt", "Nomad"."""
        consul = {f"Consul {network.value}": quorum for network, quorum in self.consul.items()}
        return {**consul, "Nomad": self.nomad}

    def alive(self, node: str, network: NetworkName = NetworkName.MGMT) -> bool:
        """The node is alive in the gossip of a network."""
        member = self.members.get(network, {}).get(node)
        return member is not None and member.status is MemberStatus.ALIVE

    def gone(self, node: str) -> bool:
        """Gossip on mgmt could be asked, and does not know the node as alive."""
        return NetworkName.MGMT in self.members and not self.alive(node)

    def whole(self, node: str) -> bool:
        """The node is alive on every network, and Nomad finds it ready."""
        everywhere = all(self.alive(node, network) for network in self.cluster.network_names())
        return everywhere and node in self.nodes and self.nodes[node].ready

    def votes(self, node: str) -> bool:
        """The node is a voter in every raft."""
        return all(node in quorum.voters for quorum in self.quorums.values())

    def zones(self) -> Counter[str]:
        """How many servers each zone has."""
        return Counter(self.specs[name].zone for name in self.servers)
