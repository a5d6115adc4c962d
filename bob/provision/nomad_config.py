"""Configuration of a Nomad agent. Numbers marked "measured" were timed on five hosts."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from bob.clients.nomad.state import SPREAD
from bob.provision.agents import (
    LAST_CONTACT,
    LOOPBACK,
    NOMAD_CONFIG_DIR,
    NOMAD_DATA_DIR,
    NOMAD_GOSSIP_PORT,
    NOMAD_HTTP_PORT,
    NOMAD_RPC_PORT,
    consul_agent,
)
from bob.provision.certificates import NOMAD_REGION
from bob.provision.secrets import Secrets
from inventory.model import Cluster, Node
from inventory.names import NetworkName

CA_FILE, CERTIFICATE_FILE, KEY_FILE = "ca.pem", "agent.pem", "agent-key.pem"
CONFIG_FILE = "nomad.json"
OTHER_ADDRESSES = "other-addresses"  # a Nomad host network that no service uses
CONSUL_AUDIENCE = "consul.io"  # workload identity audience, set by Nomad and required by Consul

# (maximum node count, heartbeat TTL in seconds after a leader change). A client's heartbeats can be
# 2 x max(2, nodes / 50) seconds apart, and a client that tries the dead server first gives up after
# 8-10 s (Nomad's dial timeout is 10 s). With 4 s, every power loss of the leader got a healthy node
# marked down and its jobs rescheduled (measured).
FAILOVER_TTL = ((50, 12), (100, 20))
LARGER_FAILOVER_TTL = 35  # minimum for larger clusters; see `failover_ttl`
DIAL, ROOM = 10, 5

# A restarted agent registers immediately, but sends its first heartbeat up to 10 s later
# (initialHeartbeatStagger in nomad/client/client.go). The server waits for TTL plus grace. With 2 +
# 3 s, a restart could kill every allocation on the node (measured). This does not delay failover:
# the robot's `lost-nodes` duty detects dead hosts through gossip.
HEARTBEAT_TTL = 2
FIRST_HEARTBEAT = 10
HEARTBEAT_GRACE = FIRST_HEARTBEAT - HEARTBEAT_TTL
HEARTBEATS = 50  # per second, across all nodes; Nomad's default

# Until there is a leader, a server authenticates clients with the keys in its last Raft snapshot.
# If all hosts start at once and that snapshot has no keys, the future leader's client is rejected
# and stays down until it retries 15-30 s later (measured). With Nomad's defaults (8192 entries, 2
# min), a new cluster has no snapshot at all. A small snapshot takes milliseconds to write.
SNAPSHOT_ENTRIES = 16
SNAPSHOT_INTERVAL = "15s"  # the server adds up to the same amount of jitter

# A server that loses power leaves its connections open, and RPCs on them hang until these timeouts.
# With Nomad's defaults (30 + 10 s), the other servers' schedulers kept polling the dead leader, and
# nodes that sent it their heartbeats were marked down too.
KEEP_ALIVE = {"keep_alive_interval": "1s", "connection_write_timeout": "3s"}

# A task starts once its Consul token has replicated to the server that its node queries. The first
# check comes a millisecond after the leader creates the token, too early on all hosts but one. By
# default the retry comes a second later, for each task of a group in turn (measured).
TOKEN_LOOKS = {"consul.token_preflight_check.base": "20ms"}  # initial backoff, then doubled

Config = dict[str, Any]


@dataclass(frozen=True)
class HostLimits:
    """The resources a client may give to jobs, for sandbox hosts that share one machine."""

    cpu_mhz: int
    memory_mib: int


def nomad_config(
    cluster: Cluster,
    node: Node,
    servers: Sequence[str],
    secrets: Secrets,
    *,
    limits: HostLimits | None = None,
    bootstrap: bool = True,
    own_address: bool = True,
) -> Config:
    """Build the JSON configuration of a node's Nomad agent. Every server is also a client.

    See `consul_config` for `servers` and `bootstrap`. Clients find the servers through Consul.
    `own_address` restricts services to the inventory's address, excluding the NIC's other
    addresses.
    """
    address = str(node.addresses[NetworkName.MGMT])
    server = node.name in servers
    config: Config = {
        "name": node.name,
        "region": NOMAD_REGION,
        "datacenter": cluster.name,
        "data_dir": str(NOMAD_DATA_DIR),
        "bind_addr": address,
        # Also bind loopback: Consul fetches the workload identity keys from its local Nomad. With
        # one fixed server instead, losing that server blocked all new allocations (measured).
        "addresses": {"http": f"{LOOPBACK} {address}"},
        "advertise": {"http": address, "rpc": address, "serf": address},
        "ports": {"http": NOMAD_HTTP_PORT, "rpc": NOMAD_RPC_PORT, "serf": NOMAD_GOSSIP_PORT},
        # Do not leave the cluster on stop or reboot. Tasks keep running while the agent restarts.
        "leave_on_interrupt": False,
        "leave_on_terminate": False,
        "rpc": KEEP_ALIVE,
        "acl": {"enabled": True},
        "tls": _tls(),
        "consul": _consul(node, secrets, server=server),
        "client": _client(node, limits) | (_own_address(address) if own_address else {}),
        "plugin": _plugins(),
        "telemetry": {
            "prometheus_metrics": True,
            "publish_allocation_metrics": True,
            "publish_node_metrics": True,
            # Also the interval for polling Docker about each container. At the default of 1 s, that
            # is a seventh of an idle cloud's load (measured).
            "collection_interval": "60s",
        },
        "disable_update_check": True,
        "log_level": "info",  # to standard output, which is the journal
    }
    if server:
        config["server"] = _server(cluster, servers, secrets, bootstrap=bootstrap)
        # Without min_quorum, a rebooting server is pruned and the next failure loses quorum
        # (measured).
        config["autopilot"] = {
            "min_quorum": len(servers),
            "last_contact_threshold": LAST_CONTACT,
        }
    return config


def failover_ttl(nodes: int) -> int:
    """Return how many seconds a new leader waits for a heartbeat before marking a node down."""
    for limit, seconds in FAILOVER_TTL:
        if nodes <= limit:
            return seconds
    return max(LARGER_FAILOVER_TTL, 2 * math.ceil(nodes / HEARTBEATS) + DIAL + ROOM)


def _server(
    cluster: Cluster, servers: Sequence[str], secrets: Secrets, *, bootstrap: bool
) -> Config:
    config: Config = {
        "enabled": True,
        "encrypt": secrets.nomad_gossip.get_secret_value(),
        "raft_multiplier": 1,  # new leader 2.9-3.9 s after the loss of its host (measured)
        "min_heartbeat_ttl": f"{HEARTBEAT_TTL}s",
        "heartbeat_grace": f"{HEARTBEAT_GRACE}s",
        "max_heartbeats_per_second": HEARTBEATS,  # so from 100 nodes on the TTL is nodes / 50
        "failover_heartbeat_ttl": f"{failover_ttl(len(cluster.nodes))}s",  # default 5 min
        # Do not rely on Consul discovery: servers that start together query it before any has
        # registered, and retry only after 45-67 s (peersPollInterval in nomad/server.go).
        "server_join": {
            "retry_join": [str(cluster.node(s).addresses[NetworkName.MGMT]) for s in servers],
            "retry_interval": "1s",
        },
        # The default, binpack, concentrates the load on one host, whose failure takes down most
        # services. After a power cut, the other hosts waited four minutes for it (measured).
        "default_scheduler_config": {
            "scheduler_algorithm": SPREAD,
            "memory_oversubscription_enabled": True,  # see shared/blocks.j2 of the jobs
        },
        "raft_snapshot_threshold": SNAPSHOT_ENTRIES,
        "raft_snapshot_interval": SNAPSHOT_INTERVAL,
    }
    if bootstrap:
        config["bootstrap_expect"] = len(servers)
    return config


def _client(node: Node, limits: HostLimits | None) -> Config:
    config: Config = {
        "enabled": True,
        "node_pool": "default",
        "meta": {"zone": node.zone} | TOKEN_LOOKS,
        "network_interface": interface_of(str(node.addresses[NetworkName.MGMT])),
        "preferred_address_family": "ipv4",
        # Not a public cloud: each of these would query 169.254.169.254 and time out.
        "options": {
            "fingerprint.denylist": "env_aws,env_azure,env_digitalocean,env_gce",
            "driver.denylist": "mock_driver",  # conda-forge's build has this test driver
        },
        "max_kill_timeout": "5m",  # the default caps every job at 30 s; a database needs more
        "gc_max_allocs": 50,  # Nomad's default; finished allocations kept for their logs
        # Retry indefinitely when a template cannot reach Consul or Nomad. By default Nomad kills
        # the task after 12 attempts (5 min), so a control plane outage would stop services.
        "template": {"consul_retry": {"attempts": 0}, "nomad_retry": {"attempts": 0}},
        "cni_path": "/usr/lib/cni",  # where Debian's containernetworking-plugins puts them
        # `exec` copies these into each task: the default copies /usr too, 10-14 s for an image of
        # 865 MB (measured). A task that needs more brings it as an artifact or uses docker.
        "chroot_env": {
            path: path
            for path in (
                "/bin",
                "/etc/group",
                "/etc/hosts",
                "/etc/ld.so.cache",
                "/etc/nsswitch.conf",
                "/etc/passwd",
                "/etc/resolv.conf",
                "/etc/ssl/certs",
                "/lib",
                "/lib64",
            )
        },
    }
    if limits is not None:
        config["cpu_total_compute"] = limits.cpu_mhz
        config["memory_total_mb"] = limits.memory_mib
    return config


def interface_of(address: str) -> str:
    """Return a go-sockaddr template for the NIC that holds `address` when the agent starts.

    Nomad needs a NIC name, but names change with hardware and kernels while the address does not.
    """
    pattern = address.replace(".", "[.]")
    return f'{{{{ GetAllInterfaces | include "address" "^{pattern}(/|$)" | attr "name" }}}}'


def _own_address(address: str) -> Config:
    """Reserve all ports on the NIC's other addresses, including any added later.

    Nomad selects a network by NIC name, and gives a service the first address with a free port.
    """
    others = IPv4Network("0.0.0.0/0").address_exclude(IPv4Network(IPv4Address(address)))
    network = {
        "cidr": ",".join(map(str, (*sorted(others), "::/0"))),
        "interface": interface_of(address),
        "reserved_ports": "1-65535",
    }
    return {"host_network": {OTHER_ADDRESSES: network}}


def _consul(node: Node, secrets: Secrets, *, server: bool) -> Config:
    config: Config = {
        "address": f"{LOOPBACK}:{consul_agent(NetworkName.MGMT).http_port}",
        "token": secrets.nomad_agents[node.name].get_secret_value(),
    }
    if server:  # servers sign the identities with which workloads log in to Consul
        identity = {"aud": [CONSUL_AUDIENCE], "ttl": "1h"}
        config |= {"service_identity": identity, "task_identity": identity}
    return config


def _tls() -> Config:
    return {
        "http": True,
        "rpc": True,
        "ca_file": str(NOMAD_CONFIG_DIR / CA_FILE),
        "cert_file": str(NOMAD_CONFIG_DIR / CERTIFICATE_FILE),
        "key_file": str(NOMAD_CONFIG_DIR / KEY_FILE),
        "verify_server_hostname": True,
        "verify_https_client": False,  # browsers have no certificate; tokens protect the API
    }


def _plugins() -> list[Config]:
    """Configure the task drivers. In JSON, each block and its `config` is a list of objects."""
    docker = {
        "volumes": {"enabled": True},
        # Images may exist on this host only; Nomad must not remove one when its last task ends.
        "gc": {"image": False},
    }
    return [
        {"raw_exec": [{"config": [{"enabled": True}]}]},
        {"docker": [{"config": [docker]}]},
    ]
