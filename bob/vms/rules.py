"""Firewall rules as users write them, like 443, 53/udp or 8000-8100. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import ip_network
from typing import Any

from bob.errors import UsageError

ANYWHERE = {"IPv4": "0.0.0.0/0", "IPv6": "::/0"}
PROTOCOLS = {"1": "icmp", "6": "tcp", "17": "udp", "58": "icmp", "ipv6-icmp": "icmp", None: "any"}
LAST_PORT, MOST = 65535, 50


@dataclass(frozen=True, order=True)
class Rule:
    """Allows incoming traffic to a range of ports from a `source` network."""

    protocol: str
    first: int
    last: int
    source: str

    @classmethod
    def of(cls, rule: Mapping[str, Any]) -> Rule | None:
        """Convert a Neutron rule, unless it is for outgoing traffic or its source is a group."""
        if (
            rule["direction"] != "ingress"
            or rule.get("remote_group_id")
            or rule.get("remote_address_group_id")
        ):
            return None
        protocol = PROTOCOLS.get(rule["protocol"], rule["protocol"])
        ports = (rule["port_range_min"], rule["port_range_max"]) if protocol != "icmp" else (0, 0)
        source = ip_network(rule["remote_ip_prefix"] or ANYWHERE[rule["ethertype"]], strict=False)
        return cls(protocol, ports[0] or 1, ports[1] or LAST_PORT, str(source))

    @property
    def ports(self) -> str:
        """The rule without its source, as `parse` reads it."""
        if self.protocol not in ("tcp", "udp"):
            return self.protocol
        return f"{self.first}{f'-{self.last}' * (self.last != self.first)}/{self.protocol}"

    def document(self) -> dict[str, Any]:
        """Return it as a Neutron rule."""
        whole = (self.first, self.last) == (1, LAST_PORT)
        return {
            "direction": "ingress",
            "ethertype": f"IPv{ip_network(self.source).version}",
            "protocol": self.protocol,
            "port_range_min": None if whole else self.first,
            "port_range_max": None if whole else self.last,
            "remote_ip_prefix": None if self.source in ANYWHERE.values() else self.source,
        }

    def overlaps(self, other: Rule) -> bool:
        """Return whether it allows some of the other's traffic."""
        ports = self.first <= other.last and other.first <= self.last
        sources = not other.source or ip_network(self.source).overlaps(ip_network(other.source))
        return self.protocol in (other.protocol, "any") and ports and sources

    def without(self, closed: Iterable[Rule]) -> list[Rule]:
        """Return what is left after closing ports, for the same source or for the source ""."""
        left = [self]
        for each in closed:
            if each.protocol == self.protocol and each.source in ("", self.source):
                left = [part for rule in left for part in rule._outside(each)]
        return left

    def _outside(self, other: Rule) -> Iterator[Rule]:
        if self.first < other.first:
            yield replace(self, last=min(self.last, other.first - 1))
        if self.last > other.last:
            yield replace(self, first=max(self.first, other.last + 1))


def parse(ports: str, sources: str, default: str = ANYWHERE["IPv4"]) -> list[Rule]:
    """Parse lists of ports and source networks. Raises `UsageError`."""
    networks = [_network(each) for each in sources.replace(",", " ").split()] or [default]
    words = ports.lower().replace(",", " ").split() or [""]
    if len(words) * len(networks) > MOST:
        raise UsageError(f"a VM can have {MOST} firewall rules", cure="Use ranges, like 8000-8100.")
    return [Rule(*_ports(word), source) for word in words for source in networks]


def _ports(word: str) -> tuple[str, int, int]:
    if word in ("icmp", "ping"):
        return "icmp", 1, LAST_PORT
    found = re.fullmatch(r"([0-9]{1,5})(?:[-:]([0-9]{1,5}))?(?:/(tcp|udp))?", word)
    if not found or not 0 < int(found[1]) <= int(found[2] or found[1]) <= LAST_PORT:
        raise UsageError(f"{word!r} is not a port", cure="Write 443, 53/udp, 8000-8100 or ping.")
    return found[3] or "tcp", int(found[1]), int(found[2] or found[1])


def _network(word: str) -> str:
    try:
        return str(ip_network(word))
    except ValueError:
        cure = "Write an address, or a network like 10.1.0.0/16 without host bits."
        raise UsageError(f"--from {word!r} is not a network", cure=cure) from None
