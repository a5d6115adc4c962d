"""The startup configuration files of bob-agent, computeha and healthcheck.

`bob init` writes these files first; the robot maintains them afterwards.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from pydantic import BaseModel, ConfigDict, SecretStr, ValidationError

from bob.errors import Permanent
from bob.paths import read_private
from bob.provision import consul_config, nomad_config
from bob.provision.agents import (
    BOB_CONFIG_DIR,
    HA_CONFIG_DIR,
    HA_METRICS_PORT,
    HEALTH_CONFIG_DIR,
    HEALTH_ECHO_PORT,
    HEALTH_METRICS_PORT,
    HEALTH_UNIT,
    LOOPBACK,
    NOMAD_CONFIG_DIR,
    NOMAD_HTTP_PORT,
    NOMAD_UNIT,
    consul_agent,
    consul_agents,
    own_units,
)
from bob.provision.secrets import Secret, Secrets
from inventory.model import Cluster, ComputeHa, Node
from inventory.names import COMPUTE, NetworkName
from inventory.values import FrozenMap, FrozenMapping

CONFIG_FILE = BOB_CONFIG_DIR / "agent.json"
HA_CONFIG_FILE = HA_CONFIG_DIR / "computeha.json"
HEALTH_CONFIG_FILE = HEALTH_CONFIG_DIR / "healthcheck.json"
NO_WATCHDOG = "none"


class AgentConfig(BaseModel):
    """bob-agent's configuration. Consul is reached on loopback, with one port per network."""

    model_config = ConfigDict(frozen=True, extra="forbid", hide_input_in_errors=True)

    cluster: str
    node: str
    networks: tuple[NetworkName, ...]
    token: Secret
    """Consul token of this node, valid on mgmt."""
    robot: FrozenMap[NetworkName, Secret] = FrozenMapping({})
    """Consul management tokens by network. Set on servers only."""

    @classmethod
    def of(
        cls, cluster: Cluster, node: Node, servers: Sequence[str], secrets: Secrets
    ) -> AgentConfig:
        """Build the configuration for one node. `servers` are node names."""
        networks = cluster.network_names()
        leads = node.name in servers
        return cls(
            cluster=cluster.name,
            node=node.name,
            networks=networks,
            token=secrets.bob_agents[node.name],
            robot=FrozenMapping({name: secrets.robot[name] for name in networks if leads}),
        )

    @classmethod
    def load(cls, path: Path) -> AgentConfig:
        """Load the configuration. Raises `Permanent`, or `Exposed` if others can read it."""
        cure = "Write it again with bob init on the workstation."
        content = read_private(path)
        if content is None:
            raise Permanent(f"{path} does not exist", cure=cure)
        try:
            return cls.model_validate_json(content)
        except ValidationError as error:  # hide the message, which may contain secrets
            places = ", ".join(".".join(map(str, one["loc"])) for one in error.errors())
            raise Permanent(f"{path} is damaged (at {places or 'its start'})", cure=cure) from None

    def content(self) -> bytes:
        """Serialise the configuration deterministically."""
        document = {
            "cluster": self.cluster,
            "node": self.node,
            "networks": [name.value for name in self.networks],
            "token": self.token.get_secret_value(),
            "robot": {name.value: _spelled(token) for name, token in self.robot.items()},
        }
        return json.dumps(document, indent=2).encode() + b"\n"


def _spelled(token: SecretStr) -> str:
    return token.get_secret_value()


def ha_config(
    cluster: Cluster, node: Node, secrets: Secrets, wanted: ComputeHa, *, server: bool
) -> bytes:
    """Render a node's `computeha` configuration, including its token and the event key.

    Servers observe the other nodes, and one of them is the leader. The output is deterministic.
    """
    events = secrets.compute_ha_events
    document = {
        "cluster": cluster.name,
        "node": node.name,
        "token": secrets.compute_ha[node.name].get_secret_value(),
        "event_key": events.get_secret_value() if events else "",
        "networks": {
            agent.network.value: {
                "address": str(node.addresses[agent.network]),
                "http_port": agent.http_port,
            }
            for agent in consul_agents(cluster)
        },
        "compute": COMPUTE in node.roles,
        "observer": server,
        "mode": wanted.mode,
        "times": wanted.times.model_dump(),
        "isolation": wanted.isolation,
        "patience": {
            "confirm": wanted.confirm,
            "hold": wanted.hold,
            "migrate": wanted.migrate,
            "fences": wanted.fences,
        },
        "limits": {
            "hosts": wanted.host_limit,
            "percent": wanted.max_percent,
            "window": wanted.window,
        },
        "matrix": {" ".join(row.split()): action for row, action in wanted.matrix.items()},
        "shared_disks": wanted.shared_disks,
        "watchdog": "" if wanted.watchdog == NO_WATCHDOG else wanted.watchdog,
        "compute_unit": wanted.compute_unit,
        "metrics_port": HA_METRICS_PORT,
        "echo_port": HEALTH_ECHO_PORT,
        **wanted.model_dump(include={"ceph_config", "ceph_keyring"}),
    }
    return json.dumps(document, indent=2).encode() + b"\n"


def health_config(cluster: Cluster, node: Node, servers: Sequence[str], token: SecretStr) -> bytes:
    """Render a node's `healthcheck` configuration, including its token.

    `servers` are node names; one of them runs the cluster checks. The output is deterministic.
    """
    agents = consul_agents(cluster)
    units = own_units(cluster, node, server=node.name in servers)
    own = [unit for unit in units if unit != HEALTH_UNIT]
    document = {
        "cluster": cluster.name,
        "node": node.name,
        "token": token.get_secret_value(),
        "networks": {
            agent.network.value: {
                "address": str(node.addresses[agent.network]),
                "http_port": agent.http_port,
                "https_port": agent.https_port,
            }
            for agent in agents
        },
        "units": [*(agent.unit for agent in agents), NOMAD_UNIT, *own],
        "echo_port": HEALTH_ECHO_PORT,
        "metrics_port": HEALTH_METRICS_PORT,
        "watches_cluster": node.name in servers,
        "consul_ca": f"{consul_agent(NetworkName.MGMT).config_dir}/{consul_config.CA_FILE}",
        "nomad": f"https://{LOOPBACK}:{NOMAD_HTTP_PORT}",
        "nomad_ca": f"{NOMAD_CONFIG_DIR}/{nomad_config.CA_FILE}",
    }
    return json.dumps(document, indent=2).encode() + b"\n"


def own_node() -> str:
    """Return the name of the local node."""
    return AgentConfig.load(Path(CONFIG_FILE)).node
