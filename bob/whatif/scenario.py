"""Failure scenarios, and the cluster view that each would produce. No I/O."""

from __future__ import annotations

from dataclasses import dataclass, replace

from bob.clients.api import Quorum, majority
from bob.clients.consul import MemberStatus
from bob.errors import UsageError
from bob.state.view import ClusterView
from inventory import NetworkName

MGMT = NetworkName.MGMT


@dataclass(frozen=True)
class Scenario:
    """A failure in which `hosts` lose `networks`. With `power`, the cause is a power loss."""

    title: str
    hosts: frozenset[str]
    networks: frozenset[NetworkName]
    power: bool = False

    def cut(self, network: NetworkName) -> frozenset[str]:
        """Return the hosts that are cut off from a network."""
        return self.hosts if network in self.networks else frozenset()


def parse(text: str, view: ClusterView) -> Scenario:
    """Parse HOST, zone:ZONE, network:NETWORK or HOST/NETWORK. The prefixes are optional."""
    networks = {each.value: each for each in view.cluster.network_names()}
    host, _, link = text.partition("/")
    zone, network = text.removeprefix("zone:"), text.removeprefix("network:")
    everywhere = frozenset(networks.values())
    if text in view.specs:
        return Scenario(f"{host} loses power", frozenset({host}), everywhere, power=True)
    if host in view.specs and link in networks:
        title = f"{host} loses its {link} network"
        return Scenario(title, frozenset({host}), frozenset({networks[link]}))
    if members := frozenset(name for name, spec in view.specs.items() if spec.zone == zone):
        return Scenario(f"zone {zone} loses power", members, everywhere, power=True)
    if network in networks:
        title = f"the {network} network fails"
        return Scenario(title, frozenset(view.specs), frozenset({networks[network]}))
    zones = ", ".join(sorted({spec.zone for spec in view.specs.values()})[:20])
    raise UsageError(
        f"{text[:80]!r} is not a host, zone or network of this cluster",
        cure=f"Name a host from bob status, a zone ({zones}), a network ({', '.join(networks)}), "
        "or HOST/NETWORK.",
    )


def after(view: ClusterView, scenario: Scenario) -> ClusterView:
    """Return the cluster view after gossip and Raft have detected the failure."""
    members = {
        network: {
            name: replace(each, status=MemberStatus.FAILED)
            if name in scenario.cut(network)
            else each
            for name, each in known.items()
        }
        for network, known in view.members.items()
    }
    cut, view = scenario.cut(MGMT), replace(view, members=members)
    return replace(
        view,
        consul={network: _raft(each, view, network) for network, each in view.consul.items()},
        nomad=_raft(view.nomad, view, MGMT),
        nodes={n: replace(e, status="down") if n in cut else e for n, e in view.nodes.items()},
    )


def _raft(quorum: Quorum, view: ClusterView, network: NetworkName) -> Quorum:
    left = sorted(name for name in quorum.voters if view.alive(name, network))
    if quorum.raft is None or len(left) < majority(len(quorum.voters)):
        return Quorum()
    peers = tuple(replace(each, leader=each.name == left[0]) for each in quorum.raft.peers)
    health = quorum.health and replace(
        quorum.health,
        servers=tuple(replace(each, healthy=each.name in left) for each in quorum.health.servers),
    )
    return Quorum(replace(quorum.raft, peers=peers), health)
