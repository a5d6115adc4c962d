"""Every port that Bob opens on a node's network, from the agents and the service catalogue."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from bob.firewall.policy import TCP, UDP
from bob.provision import agents
from bob.services.catalogue import Service
from bob.services.catalogue.security import Access
from inventory import NetworkName

CONSUL, NOMAD, CEPH = "consul", "nomad", "ceph"


@dataclass(frozen=True)
class Port:
    """A fixed port or range. With `all_nodes`, it is not limited to its owner's nodes."""

    owner: str
    title: str
    access: Access
    first: int
    last: int
    protocol: str = TCP
    all_nodes: bool = False


def _one(owner: str, title: str, access: Access, port: int, protocol: str = TCP) -> Port:
    return Port(owner, title, access, port, port, protocol)


AGENTS = (
    *(
        _one(CONSUL, f"HTTPS, {name} datacenter", "public", agents.consul_agent(name).https_port)
        for name in NetworkName
    ),
    _one(CONSUL, "RPC", "cluster", agents.CONSUL_RPC_PORT),
    *(_one(CONSUL, "gossip", "cluster", agents.CONSUL_GOSSIP_PORT, each) for each in (TCP, UDP)),
    _one(NOMAD, "HTTPS", "public", agents.NOMAD_HTTP_PORT),
    _one(NOMAD, "RPC", "cluster", agents.NOMAD_RPC_PORT),
    *(_one(NOMAD, "gossip", "cluster", agents.NOMAD_GOSSIP_PORT, each) for each in (TCP, UDP)),
    _one(agents.HEALTH_UNIT, "echo", "public", agents.HEALTH_ECHO_PORT, UDP),
    _one(agents.WEB_UNIT, "HTTPS", "public", agents.WEB_PORT),
)
STORAGE = (
    _one(CEPH, "monitors", "clients", 3300),
    _one(CEPH, "monitors, msgr1", "clients", 6789),
    Port(CEPH, "OSDs and managers", "clients", 6800, 7568),
)


def ports_of(service: Service) -> Iterator[Port]:
    """Yield a service's fixed and load balancer ports. Hosts get dynamic ones from Consul."""
    for label, port in service.ports.items():
        if port != "dynamic":
            yield _one(service.name, label, service.access_to(label), port)
    if service.expose and service.expose.port not in service.ports.values():
        yield _one(service.expose.by, service.name, "public", service.expose.port)
    for each in service.port_ranges:
        yield Port(
            service.name, each.title, each.access, *each.bounds, each.protocol, each.all_nodes
        )
