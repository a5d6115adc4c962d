"""Builds DHCP replies for VMs with a fixed Neutron address. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface

NETMASK, ROUTER, DNS, MTU, REQUESTED, LEASE_TIME, TYPE, SERVER = 1, 3, 6, 26, 50, 51, 53, 54
DISCOVER, OFFER, REQUEST, ACK, NAK = b"\1", b"\2", b"\3", b"\5", b"\6"
INFINITE = b"\xff" * 4  # a guest keeps its address while the control plane is down


@dataclass(frozen=True)
class Lease:
    """The settings of one port."""

    address: IPv4Interface
    gateway: IPv4Address | None
    nameservers: tuple[IPv4Address, ...]
    mtu: int

    @property
    def server(self) -> IPv4Address:
        """The DHCP server identifier: the gateway, or another address in the subnet.

        The responder has no address of its own, and clients expect one from their subnet.
        """
        others = (each for each in self.address.network.hosts() if each != self.address.ip)
        return self.gateway or next(others)


def answer(lease: Lease, asked: Mapping[int, bytes], current: IPv4Address) -> dict[int, bytes]:
    """Return the reply's DHCP options, or {} for no reply. `current` is the client's address."""
    kind, server = asked.get(TYPE), lease.server.packed
    if kind not in (DISCOVER, REQUEST):
        return {}
    if kind == REQUEST and asked.get(REQUESTED, current.packed) != lease.address.packed:
        return {TYPE: NAK, SERVER: server}  # a clone or an import remembers another lease
    options = {
        TYPE: OFFER if kind == DISCOVER else ACK,
        SERVER: server,
        LEASE_TIME: INFINITE,
        NETMASK: lease.address.netmask.packed,
        ROUTER: lease.gateway.packed if lease.gateway else b"",
        DNS: b"".join(each.packed for each in lease.nameservers),
        MTU: lease.mtu.to_bytes(2, "big"),
    }
    return {code: value for code, value in options.items() if value}
