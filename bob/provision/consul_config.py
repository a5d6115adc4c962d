"""Configuration of a Consul agent. Numbers marked "measured" were timed on five hosts."""

from __future__ import annotations

import hmac
import uuid
from collections.abc import Sequence
from typing import Any

from pydantic import SecretStr

from bob.clients.consul.dialect import Dialect, dialect_of
from bob.provision.agents import (
    CONSUL_GOSSIP_PORT,
    CONSUL_RPC_PORT,
    LAST_CONTACT,
    LOOPBACK,
    consul_agent,
)
from bob.provision.agents import datacenter as datacenter_of
from bob.provision.secrets import Secrets
from inventory.model import Cluster, Node
from inventory.names import NetworkName

CA_FILE, CERTIFICATE_FILE, KEY_FILE = "ca.pem", "agent.pem", "agent-key.pem"
CONFIG_FILE = "consul.json"

FOREVER = "87600h"  # ten years
FAST_GOSSIP_NODES = 32  # up to here the suspicion time stays near its minimum: log10 N <= 1.5
_NODE_IDS = uuid.UUID("8a1f6d5e-0a57-4f0c-9a39-5d0d5b3f9f10")

Config = dict[str, Any]


def consul_config(
    cluster: Cluster,
    node: Node,
    network: NetworkName,
    servers: Sequence[str],
    secrets: Secrets,
    *,
    recursors: Sequence[str] = (),
    bootstrap: bool = True,
) -> Config:
    """Build the JSON configuration of a node's Consul agent on one network.

    `servers` are the names of all server nodes. `recursors` are the resolvers to which the mgmt
    agent forwards names outside `consul`. `bootstrap` is true only during cluster creation: a
    server added later joins the others and must never elect itself.
    """
    agent = consul_agent(network)
    address = str(node.addresses[network])
    server = node.name in servers
    dialect = dialect_of(cluster.versions.consul)
    config: Config = {
        "datacenter": datacenter_of(cluster, network),
        "node_name": node.name,
        "node_id": node_id(cluster.name, network, node.name),
        "node_meta": {"zone": node.zone},
        "data_dir": str(agent.data_dir),
        "server": server,
        "bind_addr": address,
        "advertise_addr": address,
        "client_addr": LOOPBACK,
        "encrypt": secrets.consul_gossip[network].get_secret_value(),
        "retry_join": [str(cluster.node(name).addresses[network]) for name in servers],
        "retry_interval": "2s",  # default 30 s: a late first server would cost half a minute
        "rejoin_after_leave": True,
        # By default, the sides of a partition forget each other after 72 h. `retry_join` has
        # stopped by then, so the partition would never heal. Removed nodes are pruned explicitly
        # (see `bob.agent.leading`).
        "reconnect_timeout": FOREVER,
        # Do not leave on stop or reboot, as clients do by default: the node keeps its registrations
        # and shows as failed while it is down. SIGINT triggers a leave, also on servers, which must
        # leave to become clients (see `bob.agent.tasks.configure`).
        "leave_on_terminate": False,
        "skip_leave_on_interrupt": False,
        "performance": {
            "raft_multiplier": 1,  # new leader after 2.3 s; 5-15 s with the default 5
            "leave_drain_time": "500ms",  # default 5 s; Bob's clients have failed over by then
        },
        "gossip_lan": gossip(len(cluster.nodes)),
        "ports": {
            "http": agent.http_port,
            "https": agent.https_port if server else -1,
            "grpc": -1,
            "grpc_tls": -1,
            "dns": -1 if agent.dns_port is None else agent.dns_port,
            "server": CONSUL_RPC_PORT,
            "serf_lan": CONSUL_GOSSIP_PORT,
            "serf_wan": -1,
        },
        "acl": {
            "enabled": True,
            "default_policy": "deny",
            # Tokens come only from this file. A persisted API token would silently override it.
            "enable_token_persistence": False,
            "tokens": _tokens(node, network, secrets, dialect, server=server),
        },
        "tls": _tls(str(agent.config_dir)),
        "connect": {"enabled": False},
        # Nomad and its templates, the robot and the checks all connect from loopback. A hundred
        # blocking readers reach the default limit of 200 connections per address.
        "limits": {"http_max_conns_per_client": 1000},
        "telemetry": {"prometheus_retention_time": "60s", "disable_hostname": True},
        "disable_update_check": True,
        "log_level": "info",  # to standard output, which is the journal
    }
    if server:
        config["addresses"] = {"https": str(node.addresses[NetworkName.MGMT])}
        if dialect.limits_rejoin_age:  # by default, a server that was down a week refuses to start
            config["server_rejoin_age_max"] = FOREVER
        config["ui_config"] = {"enabled": network is NetworkName.MGMT}
        # Without min_quorum, a rebooting server is pruned and the next failure loses quorum
        # (measured).
        config["autopilot"] = {
            "min_quorum": len(servers),
            "last_contact_threshold": LAST_CONTACT,
        }
        if bootstrap:
            config["bootstrap_expect"] = len(servers)
    if network is NetworkName.MGMT and recursors:
        # Consul needs an explicit port for scoped IPv6 addresses, such as routers advertise.
        config["recursors"] = [f"[{one}]:53" if "%" in one else one for one in recursors]
    return config


def gossip(nodes: int) -> Config:
    """Return the LAN gossip timings for a cluster of this size.

    Small clusters detect a dead host after 2.3 s instead of 5.8 s (measured). Larger ones keep
    Consul's defaults (1 s, 500 ms, 4), which are tuned for them.
    """
    if nodes <= FAST_GOSSIP_NODES:
        return {"probe_interval": "500ms", "probe_timeout": "200ms", "suspicion_mult": 3}
    return {"probe_interval": "1s", "probe_timeout": "500ms", "suspicion_mult": 4}


def node_id(cluster: str, network: NetworkName, node: str) -> str:
    """Derive a node id that survives reinstallation.

    Consul rejects a known name with a new id until it has marked the old node as failed.
    """
    return str(uuid.uuid5(_NODE_IDS, f"{cluster}/{network.value}/{node}"))


def recovery_token(agent: SecretStr) -> str:
    """Derive the agent recovery token, which allows a join while no server can resolve tokens.

    The result must differ from the agent token, or the agent could no longer register itself.
    """
    digest = hmac.digest(agent.get_secret_value().encode(), b"agent_recovery", "sha256")
    return str(uuid.UUID(bytes=digest[:16], version=4))


def _tokens(
    node: Node, network: NetworkName, secrets: Secrets, dialect: Dialect, *, server: bool
) -> Config:
    """Return the agent's `acl.tokens`. Anonymous requests are denied, but see `Dialect`."""
    own = secrets.consul_agents[node.name][network]
    tokens = {"agent": own.get_secret_value(), "agent_recovery": recovery_token(own)}
    if network is NetworkName.MGMT:
        tokens[dialect.dns_token] = secrets.dns.get_secret_value()
    if server:
        tokens["initial_management"] = secrets.consul_management[network].get_secret_value()
    return tokens


def _tls(folder: str) -> Config:
    return {
        "defaults": {
            "ca_file": f"{folder}/{CA_FILE}",
            "cert_file": f"{folder}/{CERTIFICATE_FILE}",
            "key_file": f"{folder}/{KEY_FILE}",
            "verify_incoming": True,
            "verify_outgoing": True,
        },
        "internal_rpc": {"verify_server_hostname": True},
        "https": {"verify_incoming": False},  # browsers have no certificate; tokens protect the API
    }
