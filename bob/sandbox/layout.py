"""The names of a sandbox's directories, namespaces, ports, addresses and cgroups.

Nothing here touches the machine. All code that creates, breaks or removes part of a sandbox takes
its names from this module, so `down` can find everything without state from `up`.

Network topology, for slot S and host N:
    machine            .253 on mgmt, with the package mirror on port 3142
      │ veth bobS
    netns bob-NAME     bridges mgmt, storage, tenant (.254 each); on mgmt also the BMCs
      │                (.110+N, port 623) and the registry (.254, port 5000); .200 is for a VIP
      │ n1-mgmt, n1-storage, n1-tenant, n2-mgmt, …
    netns bob-NAME-n1  eth0, eth1, eth2 (.10+N each); a bare host also has eth3, without an
                       address, on the bridge spare
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from bob import paths
from bob.errors import UsageError
from bob.sandbox.node_layout import BMC_PORT, BMC_USER, NETWORKS, SPARE, NodeLayout, address

__all__ = [
    "BMC_PORT",
    "BMC_USER",
    "MAX_NODES",
    "NETWORKS",
    "SLOTS",
    "SPARE",
    "Layout",
    "NodeLayout",
]

SLOTS = range(10)  # sandboxes that can exist at once: each has its own three subnets
BRIDGE = 254  # last octet of each bridge's own address
REGISTRY_PORT = 5000
MIRROR_PORT = 3142  # same as apt-cacher-ng
MAX_NODES = 89  # host addresses end at .99, BMC addresses start at .111

_NAME = re.compile(r"[a-z]([a-z0-9-]{0,22}[a-z0-9])?")
_LOOKS_LIKE_NODE = re.compile(r".*-n\d+")


@dataclass(frozen=True)
class Layout:
    """Names and paths of one sandbox with hosts n1 … n`nodes`."""

    name: str
    slot: int
    nodes: int
    base: Path = field(default_factory=paths.sandbox_dir)

    def __post_init__(self) -> None:
        check_name(self.name)
        if self.slot not in SLOTS:
            raise UsageError(f"slot {self.slot} is outside 0…{SLOTS[-1]}")
        if not 1 <= self.nodes <= MAX_NODES:
            raise UsageError(f"a sandbox has 1 to {MAX_NODES} hosts, not {self.nodes}")

    def node(self, name: str) -> NodeLayout:
        """Return the named host. Raises `UsageError` if it does not exist."""
        for node in self:
            if node.name == name:
                return node
        raise UsageError(
            f"sandbox {self.name!r} has no host {name!r}",
            cure=f"Its hosts are {', '.join(node.name for node in self)}.",
        )

    def __iter__(self) -> Iterator[NodeLayout]:
        return (
            NodeLayout(self.name, self.slot, number, self.dir)
            for number in range(1, self.nodes + 1)
        )

    @property
    def mgmt_addresses(self) -> dict[str, str]:
        """The mgmt address of each host, by its name."""
        return {node.name: node.addresses["mgmt"] for node in self}

    @property
    def dir(self) -> Path:
        """The directory that holds all of this sandbox's files."""
        return self.base / self.name

    @property
    def record(self) -> Path:
        """The state file (name, slot, nodes), written before anything else is created."""
        return self.dir / "sandbox.json"

    @property
    def inventory(self) -> Path:
        """The inventory file for `bob init`."""
        return self.dir / "cluster.yaml"

    @property
    def faults(self) -> Path:
        """The JSON file that lists the active faults."""
        return self.dir / "faults.json"

    @property
    def registry(self) -> Path:
        """The directory for the registry's config, log and PID file. Its data is in the cache."""
        return self.dir / "registry"

    @property
    def registry_address(self) -> str:
        """The registry's "ip:port" for hosts and the machine, used as the image name prefix."""
        return f"{self.bridge_address('mgmt')}:{REGISTRY_PORT}"

    @property
    def mirror(self) -> Path:
        """The directory for the package mirror's log and PID file. Its data is in the cache."""
        return self.dir / "mirror"

    @property
    def mirror_address(self) -> str:
        """The package mirror's "ip:port". The mirror runs on the machine, for outside access."""
        return f"{self.machine_address}:{MIRROR_PORT}"

    def shared(self, path: str) -> Path:
        """Return the directory on the machine that backs a path shared by all hosts."""
        return self.dir / "shared" / path.lstrip("/")

    @property
    def ssh_key(self) -> Path:
        """The private key for logging in to the hosts."""
        return self.dir / "ssh" / "id_ed25519"

    @property
    def known_hosts(self) -> Path:
        """Host keys of all hosts."""
        return self.dir / "ssh" / "known_hosts"

    @property
    def netns(self) -> str:
        """Network namespace with the three bridges and the BMCs."""
        return f"bob-{self.name}"

    @property
    def cgroup(self) -> str:
        """Parent of the hosts' cgroups in every hierarchy."""
        return f"bob-{self.name}"

    @property
    def helper_cgroup(self) -> str:
        """Cgroup of helper processes that belong to no host, in the unified hierarchy only."""
        return f"bob-{self.name}/helpers"

    @property
    def machine_link(self) -> str:
        """The machine's own interface to the mgmt network."""
        return f"bob{self.slot}"

    @property
    def machine_address(self) -> str:
        """The machine's own address on the mgmt network."""
        return address(self.slot, "mgmt", 253)

    @property
    def shared_address(self) -> str:
        """A VIP on the mgmt network, reserved for keepalived."""
        return address(self.slot, "mgmt", 200)

    def cidr(self, network: str) -> str:
        """Return a network's subnet, always a /24."""
        return f"{address(self.slot, network, 0)}/24"

    def bridge_address(self, network: str) -> str:
        """Return the bridge's own address in the switch namespace."""
        return address(self.slot, network, BRIDGE)


def check_name(name: str) -> None:
    """Accept DNS labels up to 24 characters. `x-n1` would collide with host n1 of sandbox x."""
    if not _NAME.fullmatch(name) or _LOOKS_LIKE_NODE.fullmatch(name):
        raise UsageError(
            f"{name!r} is not a valid sandbox name",
            cure="Use at most 24 lowercase letters, digits and hyphens, starting with a letter and "
            "not ending in -n<number>.",
        )
