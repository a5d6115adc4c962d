"""A VM's NICs with their firewall rules."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import cache

from bob.clients.openstack import Json, Query
from bob.vms.rules import Rule


@dataclass(frozen=True, order=True)
class Opening:
    """Incoming traffic that a security `group` allows. `source` is "" for the VMs of a group."""

    ports: str
    source: str
    group: str


@dataclass(frozen=True)
class Nic:
    """A NIC. Unless it is `filtered`, it accepts all traffic."""

    mac: str
    network: str
    addresses: list[str]
    filtered: bool
    rules: list[Opening]


def read(get: Callable[[str, Query], Json], vm: str) -> list[Nic]:
    """List a VM's NICs, oldest first. `get` reads a path of Neutron's API."""

    @cache
    def openings(ident: str) -> list[Opening]:
        group, found = get(f"/security-groups/{ident}", {})["security_group"], set()
        for each in group["security_group_rules"]:
            if rule := Rule.of(each | {"remote_group_id": None, "remote_address_group_id": None}):
                found.add(Opening(rule.ports, rule.source if Rule.of(each) else "", group["name"]))
        return sorted(found)

    found = []
    for port in sorted(get("/ports", {"device_id": vm})["ports"], key=lambda e: e["created_at"]):
        floating = get("/floatingips", {"port_id": port["id"]})["floatingips"]
        addresses = [each["floating_ip_address"] for each in floating]
        found.append(
            Nic(
                port["mac_address"],
                get(f"/networks/{port['network_id']}", {})["network"]["name"],
                addresses + [each["ip_address"] for each in port["fixed_ips"]],
                port["port_security_enabled"],
                [each for group in port["security_groups"] for each in openings(group)],
            )
        )
    return found
