"""The policy stored in `bob/firewall`: which ports are closed, and which sources are exempt."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network

from bob.daemon import codec

TCP, UDP = "tcp", "udp"


@dataclass(frozen=True, order=True)
class Ports:
    """A port range. `nodes` are the nodes that run its service; empty means all nodes."""

    protocol: str
    first: int
    last: int
    owner: str
    nodes: tuple[str, ...] = ()


@dataclass(frozen=True)
class Policy:
    """The cluster-wide firewall policy.

    `nodes` maps each node to its addresses, and `vm_nics` to its dedicated guest NIC, if any.
    `public` ports override `closed` ranges that include them. `legacy` names the data stores that
    predate the firewall; they stay open to all clients until the inventory sets `firewall.clients`.
    """

    enabled: bool
    nodes: Mapping[str, tuple[str, ...]]
    networks: tuple[str, ...]
    trusted: tuple[str, ...]
    closed: tuple[Ports, ...]
    public: tuple[Ports, ...]
    ssh_port: int
    vm_nics: Mapping[str, str] = field(default_factory=dict)
    legacy: tuple[str, ...] = ()

    @classmethod
    def parse(cls, content: bytes | str) -> Policy:
        """Parse a policy from JSON, validating what goes into the ruleset. Raises `ValueError`."""
        made = codec.read(cls, json.loads(content))
        for source in (*made.networks, *made.trusted):
            IPv4Network(source)
        for address in made.addresses:
            IPv4Address(address)
        return made

    def dump(self) -> str:
        """Serialise the policy as JSON with sorted keys."""
        return json.dumps(self, default=vars, sort_keys=True)

    @property
    def addresses(self) -> list[str]:
        """The sorted addresses of all nodes."""
        return sorted(address for each in self.nodes.values() for address in each)

    def admits(self, address: str) -> bool:
        """Whether an address may connect to the closed ports."""
        trusted = (IPv4Address(address) in IPv4Network(each) for each in self.trusted)
        return not self.enabled or address in self.addresses or any(trusted)
