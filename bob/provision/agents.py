"""The systemd units, directories and ports of a node's agents.

A node runs one Consul agent per network (each with its own gossip pool and datacenter), one Nomad
agent, and Bob's daemons: bob-agent, which listens only for metrics on loopback, healthcheck, and
computeha if the inventory enables it.

Gossip and RPC use the same ports on every network, since each agent binds its own network's
address. HTTP ports differ because all agents share the loopback address. They are 10 apart; a step
of 100 would collide with Consul's default DNS port, 8600.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Literal

from inventory.names import COMPUTE, NetworkName

if TYPE_CHECKING:
    from inventory import Cluster, Node

BIN_DIR = PurePosixPath("/opt/bob/bin")
CONFIG_ROOT = PurePosixPath("/etc/bob")
DATA_ROOT = PurePosixPath("/var/lib/bob")
UNIT_DIR = PurePosixPath("/etc/systemd/system")

CONSUL_USER = "consul"  # system user and group of the Consul agents; created by the installer
LOOPBACK = "127.0.0.1"

CONSUL_RPC_PORT = 8300
CONSUL_GOSSIP_PORT = 8301
DNS_PORT = 53
_PORT_STEP = 10
_FIRST_HTTP_PORT = 8500

# How long autopilot considers a server healthy without contact. Matches the Raft election timeout
# at raft_multiplier 1. With the default of 200 ms, every load spike on a host degraded the cluster
# (measured).
LAST_CONTACT = "1s"

# Serf broadcasts a leave for 3 s; a server then waits up to 5 s for its removal from Raft.
LEAVE_SECONDS = 10

NOMAD_UNIT = "nomad"
NOMAD_CONFIG_DIR = CONFIG_ROOT / "nomad"
NOMAD_DATA_DIR = DATA_ROOT / "nomad"
NOMAD_HTTP_PORT = 4646
NOMAD_RPC_PORT = 4647
NOMAD_GOSSIP_PORT = 4648

BOB_UNIT = "bob-agent"
BOB_CONFIG_DIR = CONFIG_ROOT / "agent"
BOB_DATA_DIR = DATA_ROOT / "agent"
BOB_SNAPSHOTS = BOB_DATA_DIR / "snapshots"
BOB_RUN_DIR = PurePosixPath("/run/bob/agent")
BOB_METRICS_PORT = 8590

# The cluster's image registry (`jobs/registry`), as addressed from every host.
REGISTRY_SERVICE = "registry"
REGISTRY_HOST = f"{REGISTRY_SERVICE}.service.consul"
REGISTRY_PORT = 8595
REGISTRY_PUSH_PORT = 8596
REGISTRY = f"{REGISTRY_HOST}:{REGISTRY_PORT}"
DOCKER_TRUST = PurePosixPath("/etc/docker/certs.d") / REGISTRY

HEALTH_UNIT = "healthcheck"
HEALTH_CONFIG_DIR = CONFIG_ROOT / HEALTH_UNIT
HEALTH_RUN_DIR = PurePosixPath("/run/bob/healthcheck")
HEALTH_METRICS_PORT = 8591
HEALTH_ECHO_PORT = 8592  # on every network, for connectivity probes from neighbours

HA_UNIT = "computeha"
HA_CONFIG_DIR = CONFIG_ROOT / HA_UNIT
HA_RUN_DIR = PurePosixPath("/run/bob/computeha")
HA_DATA_DIR = DATA_ROOT / HA_UNIT
HA_METRICS_PORT = 8593

# Consul services through which bob-agent reports the health of its host's Ceph daemons.
CEPH_SERVICES = ("ceph-mon", "ceph-mgr", "ceph-osd")

# bob-agent registers this service while the host's firewall is not in the desired state.
FIREWALL_SERVICE = "firewall"

# InfluxDB on the servers, while monitoring is deployed.
STORE_UNIT, STORE_SERVICE = "bob-influxdb", "monitoring-store"

# The web console, on the servers.
WEB_UNIT, WEB_PORT = "bob-web", 8006
WEB_CONFIG_FILE = CONFIG_ROOT / WEB_UNIT / "config.json"

# The units that run Bob itself. They are restarted last.
OWN_UNITS = (BOB_UNIT, HEALTH_UNIT, HA_UNIT)

Protocol = Literal["tcp", "udp"]


@dataclass(frozen=True)
class ConsulAgent:
    """The unit, directories and ports of one network's Consul agent."""

    network: NetworkName
    http_port: int
    """Plain HTTP, bound to the loopback address only."""
    https_port: int
    """HTTPS, on servers only. Bound to the mgmt address, so all agents are reachable there."""
    dns_port: int | None
    """The mgmt agent answers DNS on the loopback address; the others do not."""

    @property
    def unit(self) -> str:
        """Name of the systemd unit, without `.service`."""
        return f"consul-{self.network.value}"

    @property
    def config_dir(self) -> PurePosixPath:
        """The directory for this agent's configuration and certificates."""
        return CONFIG_ROOT / self.unit

    @property
    def data_dir(self) -> PurePosixPath:
        """The agent's state directory, which must not also be a configuration directory."""
        return DATA_ROOT / self.unit


@dataclass(frozen=True)
class Listener:
    """A port on which one of Bob's units listens."""

    address: str
    port: int
    protocol: Protocol
    unit: str


def consul_agent(network: NetworkName) -> ConsulAgent:
    """Return a network's Consul agent layout, which is the same on every node and cluster."""
    http_port = _FIRST_HTTP_PORT + _PORT_STEP * list(NetworkName).index(network)
    return ConsulAgent(
        network=network,
        http_port=http_port,
        https_port=http_port + 1,
        dns_port=DNS_PORT if network is NetworkName.MGMT else None,
    )


def consul_agents(cluster: Cluster) -> tuple[ConsulAgent, ...]:
    """Return the Consul agents that each node runs, mgmt first."""
    return tuple(consul_agent(network) for network in cluster.network_names())


def datacenter(cluster: Cluster, network: NetworkName) -> str:
    """Return a network's Consul datacenter name. Consul rejects joins from other datacenters."""
    return f"{cluster.name}-{network.value}"


def runs_ha(cluster: Cluster, node: Node, *, server: bool) -> bool:
    """Return whether computeha runs on a node. It protects compute nodes; servers observe them."""
    return cluster.compute_ha is not None and (server or COMPUTE in node.roles)


def own_units(cluster: Cluster, node: Node, *, server: bool) -> tuple[str, ...]:
    """Return the `OWN_UNITS` that run on this node."""
    lacking = () if runs_ha(cluster, node, server=server) else (HA_UNIT,)
    return tuple(unit for unit in OWN_UNITS if unit not in lacking)


def listeners(cluster: Cluster, node: Node, *, server: bool) -> tuple[Listener, ...]:
    """List every port that Bob's units open on a node. All must be free before installation."""
    mgmt = str(node.addresses[NetworkName.MGMT])
    found: list[Listener] = []

    def opens(unit: str, address: str, port: int, *protocols: Protocol) -> None:
        found.extend(Listener(address, port, protocol, unit) for protocol in protocols)

    for agent in consul_agents(cluster):
        own = str(node.addresses[agent.network])
        opens(agent.unit, LOOPBACK, agent.http_port, "tcp")
        opens(agent.unit, own, CONSUL_GOSSIP_PORT, "tcp", "udp")
        opens(HEALTH_UNIT, own, HEALTH_ECHO_PORT, "udp")
        if agent.dns_port is not None:
            opens(agent.unit, LOOPBACK, agent.dns_port, "tcp", "udp")
        if server:
            opens(agent.unit, own, CONSUL_RPC_PORT, "tcp")
            opens(agent.unit, mgmt, agent.https_port, "tcp")
    opens(BOB_UNIT, LOOPBACK, BOB_METRICS_PORT, "tcp")
    opens(HEALTH_UNIT, LOOPBACK, HEALTH_METRICS_PORT, "tcp")
    if runs_ha(cluster, node, server=server):
        opens(HA_UNIT, LOOPBACK, HA_METRICS_PORT, "tcp")
    opens(NOMAD_UNIT, LOOPBACK, NOMAD_HTTP_PORT, "tcp")
    opens(NOMAD_UNIT, mgmt, NOMAD_HTTP_PORT, "tcp")
    if server:
        opens(NOMAD_UNIT, mgmt, NOMAD_RPC_PORT, "tcp")
        opens(NOMAD_UNIT, mgmt, NOMAD_GOSSIP_PORT, "tcp", "udp")
    return tuple(found)


def units_reading(paths: Iterable[str]) -> frozenset[str]:
    """Return the units whose configuration or unit file is among `paths`."""
    found = set()
    for path in map(PurePosixPath, paths):
        if path.is_relative_to(BOB_CONFIG_DIR):
            found.add(BOB_UNIT)
        elif path.is_relative_to(CONFIG_ROOT):
            found.add(path.relative_to(CONFIG_ROOT).parts[0])
        elif path.is_relative_to(UNIT_DIR):
            found.add(path.stem)
    return frozenset(found)
