"""The policy in `bob/firewall`: which ports are closed, and who reaches them all the same."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from ipaddress import IPv4Address, IPv4Network

from bob.daemon import codec

TCP, UDP = "tcp", "udp"


@dataclass(frozen=True, order=True)
class Ports:
    """A range of ports. `nodes` are where its service runs; none: anywhere."""

    protocol: str
    first: int
    last: int
    owner: str
    nodes: tuple[str, ...] = ()


@dataclass(frozen=True)
class Policy:
    """`nodes` has the addresses of each node, and `vm_nics` its NIC for guests if it has one.

    `public` ports win over `closed` ranges that include them. `legacy` names the data stores that
    the cluster had before its firewall; their clients are let in until the inventory has a setting.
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
        """Raises `ValueError`. What becomes a part of the ruleset is validated here."""
        made = codec.read(cls, json.loads(content))
        for source in (*made.networks, *made.trusted):
            IPv4Network(source)
        for address in made.addresses:
            IPv4Address(address)
        return made

    def dump(self) -> str:
        """As JSON."""
        return json.dumps(asdict(self), sort_keys=True)

    @property
    def addresses(self) -> list[str]:
        """Of all nodes."""
        return sorted(address for each in self.nodes.values() for address in each)

    def admits(self, address: str) -> bool:
        """Whether an address reaches the closed ports."""
        trusted = (IPv4Address(address) in IPv4Network(each) for each in self.trusted)
        return not self.enabled or address in self.addresses or any(trusted)
