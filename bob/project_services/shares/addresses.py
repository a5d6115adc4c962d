"""The Neutron ports that reserve the NFS gateways' addresses."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

from bob.clients.openstack import Client, Json
from bob.errors import UsageError
from bob.project_services.netns import sense
from bob.project_services.shares import shares
from bob.project_services.tenant import Tenant, ipv4
from sidecars.netns.records import Group

UNUSED_SECONDS = 120.0


@dataclass(frozen=True)
class Address:
    """An address that a gateway can use. Unless it is `reserved`, Neutron may give it to a VM."""

    network: str
    reserved: bool


class Addresses:
    """Recreates deleted ports and releases unused ones. Raises `BobError`."""

    def __init__(self) -> None:
        self._unused, self._refused = sense.Lasting[str](UNUSED_SECONDS), set[str]()

    def ports(self, cloud: Tenant, owners: set[str], now: float) -> dict[str, list[Json]]:
        """Return each project's reserved addresses, oldest first, and release those not in use."""
        ports = defaultdict[str, list[Json]](list)
        found = cloud.own("ports", device_owner=shares.GATEWAY)
        for each in sorted(filter(ipv4, found), key=lambda each: each["created_at"]):
            ports[each["project_id"]].append(each)
        for project in self._unused(ports.keys() - owners, now):
            for each in ports.pop(project):
                cloud.delete("ports", each["id"])
        return ports

    def ensure(
        self, api: Client, group: Group, ports: list[Json], *, in_use: bool
    ) -> Address | None:
        """Return a gateway's address, or None if it has to stop, as when another port has that."""
        wanted = {"subnet_id": group.subnet, "ip_address": group.vip}
        if found := next((each for each in ports if wanted in each["fixed_ips"]), None):
            return Address(found["network_id"], reserved=True)
        tenant = Tenant(api, group.project)
        if not (in_use and (subnets := tenant.visible("subnets", id=group.subnet))):
            return None
        network = subnets[0]["network_id"]
        if tenant.visible("ports", network_id=network, fixed_ips=f"ip_address={group.vip}"):
            return None
        if group.project not in self._refused:
            try:
                shares.reserve(tenant, network, fixed_ips=[wanted])
            except UsageError:  # such as a full quota
                self._refused.add(group.project)
        return Address(network, reserved=group.project not in self._refused)

    def retry(self) -> None:
        """Let `ensure` ask again for the ports that Neutron has refused."""
        self._refused.clear()
