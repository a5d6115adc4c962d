"""Validates a VLAN for VMs, both in the inventory and in `bob network add`."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from ipaddress import IPv4Address, IPv4Network

from inventory.model import Cluster, VmNetwork

OVERLAY = IPv4Network("198.18.0.0/15")  # VXLAN between the hosts


def faults(
    network: VmNetwork, subnets: Mapping[str, IPv4Network], hosts: Mapping[IPv4Address, str]
) -> Iterator[tuple[str, str]]:
    """Yield each invalid field with the reason.

    `subnets` are the subnets in use, by name, and `hosts` maps known addresses to their owners.
    """
    subnet, pool, router = network.subnet, network.range, network.router
    ends = (subnet.network_address, subnet.broadcast_address)
    if router and (router not in subnet or router in ends):
        yield "gateway", f"{router} is not a host address of {subnet}"
    if pool is not None:
        if pool.first not in subnet or pool.last not in subnet:
            yield "range", f"{pool} is not inside {subnet}"
        elif any(end in pool for end in ends):
            yield "range", f"{pool} includes the network or broadcast address of {subnet}"
        for address, owner in (*([(router, "the gateway")] if router else ()), *hosts.items()):
            if address in pool:
                yield "range", f"{pool} contains {address}, the address of {owner}"
    for name, used in {**subnets, "the overlay": OVERLAY}.items():
        if subnet.overlaps(used):
            yield "subnet", f"{subnet} overlaps {used} of {name}"


def taken(cluster: Cluster) -> tuple[dict[str, IPv4Network], dict[IPv4Address, str]]:
    """Return the subnets and addresses that a cluster uses, as arguments for `faults`."""
    subnets = {f"the network {name}": each.cidr for name, each in cluster.networks.items()}
    hosts = {node.bmc.address: f"the BMC of {node.name}" for node in cluster.nodes if node.bmc}
    hosts |= {address: node.name for node in cluster.nodes for address in node.addresses.values()}
    return subnets, hosts
