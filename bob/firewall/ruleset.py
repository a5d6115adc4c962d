"""Renders a policy as an nftables ruleset for one host. Pure.

The chains only ever reject or drop, so the rules of the site, Docker and libvirt still apply. They
are stateless: only the first packet of a TCP connection is filtered, so replies to this host's
outgoing connections are never dropped.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

from bob.firewall.policy import TCP, UDP, Policy, Ports

TABLE, GUEST_TABLE = "inet bob", "netdev bob"
SHARED_UPLINK = "bob-vms"  # sidecars/compute/wire.py
GUEST_MACS = "ether saddr & ff:ff:ff:00:00:00 == fa:b0:b0:00:00:00"
OVERLAY = "198.18.0.0/15"
SYN = "tcp flags & (syn | ack) == syn"
AGENTS = ("consul", "nomad")
NIC = re.compile(r"[A-Za-z0-9_.@-]{1,15}")


@dataclass(frozen=True)
class Local:
    """Host-local inputs to the ruleset. `ports` are the ports to close for its own instances.

    `isolated` means that the host has not reached Consul for a while, so its node list may be
    stale.
    """

    node: str
    ports: frozenset[int] = frozenset()
    isolated: bool = False


def host_rules(policy: Policy | None, local: Local) -> str:
    """Return an nft script that atomically replaces the table, or removes it if disabled."""
    if policy is None or not policy.enabled:
        return _replace(TABLE)
    closed = [each for each in policy.closed if local.node in (each.nodes or (local.node,))]
    public = [each for each in policy.public if local.node in (each.nodes or (local.node,))]
    fixed = [*_ranges(closed, TCP), *map(str, sorted(local.ports))]
    # These ports need a certificate or the gossip key anyway.
    agents = [each for each in closed if each.owner in AGENTS] if local.isolated else []
    rejoin = [
        f"ip saddr {_listed(policy.networks)} {protocol} dport {_listed(ports)} accept"
        for protocol in (TCP, UDP)
        if (ports := _ranges(agents, protocol))
    ]
    return _replace(
        TABLE,
        _set("nodes", "ipv4_addr", policy.addresses),
        _set("trusted", "ipv4_addr", policy.trusted),
        _set("public_tcp", "inet_service", [*_ranges(public, TCP), str(policy.ssh_port)]),
        _set("closed_tcp", "inet_service", fixed),
        _set("closed_udp", "inet_service", _ranges(closed, UDP)),
        _chain(
            "refuse",
            "meta l4proto tcp counter reject with tcp reset",
            "counter drop",
        ),
        _chain(
            "closed",
            'iifname { "lo", "docker0", "nomad" } accept',
            f'iifname "br-ex" ip saddr {OVERLAY} udp dport 4789 accept',
            "ip saddr @trusted accept",
            f"{GUEST_MACS} goto refuse",
            "ip saddr @nodes accept",
            *rejoin,
            "goto refuse",
        ),
        _chain(
            "input",
            "type filter hook input priority filter - 10; policy accept;",
            f"{SYN} tcp dport @closed_tcp tcp dport != @public_tcp goto closed",
            "udp dport @closed_udp goto closed",
        ),
    )


def guest_uplink(policy: Policy, node: str) -> str:
    """Return the NIC through which all guest frames leave this host's bridge."""
    return policy.vm_nics.get(node, SHARED_UPLINK)


def guest_rules(policy: Policy | None, nic: str) -> str:
    """Return an nft script that stops guests from spoofing a node's address.

    The filter also applies where Neutron's port security is off. It needs a separate table because
    tc redirects these frames before an inet hook sees them.
    """
    if policy is None or not policy.enabled or not NIC.fullmatch(nic):
        return _replace(GUEST_TABLE)
    return _replace(
        GUEST_TABLE,
        _set("nodes", "ipv4_addr", policy.addresses),
        _chain(
            "guests",
            f'type filter hook egress device "{nic}" priority filter; policy accept;',
            "ip saddr @nodes counter drop",
            "arp saddr ip @nodes counter drop",
            "ip daddr @nodes ip protocol 112 counter drop",  # VRRP would move the VIP
        ),
    )


def _replace(table: str, *parts: str) -> str:
    new = f"table {table} {{\n{''.join(parts)}}}\n" if parts else ""
    return f"table {table}\ndelete table {table}\n{new}"


def _ranges(ports: Iterable[Ports], protocol: str) -> list[str]:
    found = sorted({(each.first, each.last) for each in ports if each.protocol == protocol})
    return [str(first) if first == last else f"{first}-{last}" for first, last in found]


def _listed(elements: Iterable[str]) -> str:
    return f"{{ {', '.join(dict.fromkeys(elements))} }}"


def _set(name: str, kind: str, elements: Iterable[str]) -> str:
    content = f"    elements = {_listed(found)}\n" if (found := list(elements)) else ""
    return f"  set {name} {{\n    type {kind}; flags interval; auto-merge\n{content}  }}\n"


def _chain(name: str, *rules: str) -> str:
    return f"  chain {name} {{\n" + "".join(f"    {rule}\n" for rule in rules) + "  }\n"
