"""Finds out whose an address is, on the networks that projects share."""

from __future__ import annotations

import time
from collections.abc import Collection
from functools import cached_property
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from sidecars.netns.records import Json

CACHE_SECONDS, AT_ONCE = 60.0, 50


class Ownership:
    """Asks Neutron as the service user. Its client's errors propagate."""

    def __init__(self) -> None:
        self._subnets: dict[str, IPv4Network] = {}
        self._until = 0.0

    @cached_property
    def neutron(self) -> Any:
        from octavia.common.clients import NeutronAuth

        return NeutronAuth.get_neutron_client().network

    def _list(self, kind: str, **query: object) -> list[Json]:
        return list(self.neutron.get(f"/{kind}", params=query, raise_exc=True).json()[kind])

    def _shared(self) -> dict[str, IPv4Network]:
        if time.monotonic() > self._until:
            found = self._list("subnets", shared=True, ip_version=4, fields=["id", "cidr"])
            self._subnets = {each["id"]: IPv4Network(each["cidr"]) for each in found}
            self._until = time.monotonic() + CACHE_SECONDS
        return self._subnets

    def foreign(self, project: str, addresses: Collection[str], hosts: Collection[str]) -> set[str]:
        """Return the addresses that belong to another project, or are among `hosts`."""
        shared = self._shared() if addresses else {}
        asked = [
            a for a in addresses if a in hosts or any(IPv4Address(a) in e for e in shared.values())
        ]
        own, others = set[str](), {*hosts}
        for some in (asked[at : at + AT_ONCE] for at in range(0, len(asked), AT_ONCE)):
            for port in self._list("ports", fixed_ips=[f"ip_address={each}" for each in some]):
                for each in port["fixed_ips"]:
                    is_shared = each["subnet_id"] in shared
                    if port["project_id"] == project and not (
                        is_shared and each["ip_address"] in hosts
                    ):
                        own.add(each["ip_address"])
                    elif is_shared:
                        others.add(each["ip_address"])
        if found := others.intersection(asked) - own:
            found -= {
                e["floating_ip_address"] for e in self._list("floatingips", project_id=project)
            }
        return found

    def refuse_vip(self, project: str, vip: Json) -> None:
        """Raise `ValueError` for an address that Neutron would grant only to Octavia, as admin."""
        if vip.get("vip_port_id"):
            return
        (network,) = self._list("networks", id=vip["vip_network_id"])
        if (
            not (network["shared"] or network["router:external"])
            and network["project_id"] == project
        ):
            return
        if (
            network["router:external"]
            and not network["shared"]
            and network["project_id"] != project
        ):
            raise ValueError("this network offers only floating IPs")
        if (wanted := vip.get("vip_address")) and not any(
            IPv4Address(pool["start"]) <= IPv4Address(wanted) <= IPv4Address(pool["end"])
            for subnet in self._list("subnets", network_id=network["id"], ip_version=4)
            for pool in subnet["allocation_pools"]
        ):
            raise ValueError(f"{wanted} is outside the address range of this shared network")
