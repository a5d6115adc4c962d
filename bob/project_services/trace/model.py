"""The input and the result of a trace."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import ip_address, ip_network

from bob.clients.openstack import Json
from bob.project_services.vpn.sites import Site

PASS, STOP, UNKNOWN = "passes", "stops", "unknown"


def within(address: str, cidr: str | None) -> bool:
    """Return whether an address is in a network. No network means any."""
    return not cidr or ip_address(address) in ip_network(cidr, strict=False)


@dataclass(frozen=True)
class Topology:
    """Neutron's resources by id. Firewall `chains` and `listeners` are by the id of their port.

    `names` are those of VMs by id, and of load balancers by their port's `device_id`.
    """

    ports: Mapping[str, Json]
    subnets: Mapping[str, Json]
    networks: Mapping[str, Json]
    routers: Mapping[str, Json]
    groups: Mapping[str, Json]
    floating: Sequence[Json] = ()
    names: Mapping[str, str] = field(default_factory=dict)
    chains: Mapping[str, Mapping[str, Sequence[Json]]] = field(default_factory=dict)
    listeners: Mapping[str, Sequence[Json]] = field(default_factory=dict)
    sites: Sequence[Site] = ()

    def name(self, port: Json) -> str:
        return self.names.get(port["device_id"]) or f"port {port['id'][:8]}"

    def holder(self, network: str, address: str) -> Json | None:
        """Return the port that has an address on a network."""
        found = (e for e in self.ports.values() if e["network_id"] == network)
        return next(
            (e for e in found if any(a["ip_address"] == address for a in e["fixed_ips"])), None
        )

    def is_physical(self, subnet: Json) -> bool:
        """Return whether a subnet is one of the site's. Members cannot see a network's type."""
        network = self.networks.get(subnet["network_id"], {})
        return bool(network.get("provider:physical_network") or network.get("router:external"))


@dataclass(frozen=True)
class Packet:
    """The first packet of a connection."""

    source: str
    target: str
    protocol: str
    port: int


@dataclass(frozen=True)
class Hop:
    """One decision on the way. The site's switch must carry a `vlan` between `hosts`."""

    place: str
    result: str
    why: str
    vlan: int | None = None
    hosts: tuple[str, ...] = ()


@dataclass(frozen=True)
class Trace:
    """A result. `passes` is null if it depends on something outside the cloud."""

    passes: bool | None
    summary: str
    hops: list[Hop]

    @classmethod
    def of(cls, hops: Sequence[Hop]) -> Trace:
        for number, each in enumerate(hops):
            if each.result == STOP:
                return cls(False, f"Stopped at {each.place}: {each.why}.", [*hops[: number + 1]])
        if unknown := next((each for each in hops if each.result == UNKNOWN), None):
            return cls(None, f"No rule of the cloud stops it, but {unknown.why}.", [*hops])
        return cls(True, "It passes, unless a guest's own firewall stops it.", [*hops])
