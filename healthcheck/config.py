"""The daemon's configuration file."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from bob.daemon.codec import load_file, own_networks


@dataclass(frozen=True, slots=True)
class OwnNetwork:
    """This node's address on one network, and the loopback port of that network's Consul agent.

    `https_port` is where the servers' agents for this network listen, on their mgmt addresses.
    """

    name: str
    address: str
    http_port: int
    https_port: int = 0


@dataclass(frozen=True)
class HealthConfig:
    """The daemon's configuration.

    `units` lists Bob's own units that must run here. `watches_cluster` is true only on servers.
    """

    cluster: str
    node: str
    token: str = field(repr=False)
    networks: tuple[OwnNetwork, ...]
    units: tuple[str, ...]
    echo_port: int
    metrics_port: int
    watches_cluster: bool
    consul_ca: str
    nomad: str
    """Address of the Nomad agent of this node."""
    nomad_ca: str

    @classmethod
    def load(cls, path: Path) -> HealthConfig:
        """Load the file. Raises `Permanent`, or `Exposed` if other users can read it."""
        return load_file(path, cls, networks=own_networks(OwnNetwork))
