"""The Neutron ports of replicas. The project `service` owns them, so no member can change them."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from http import HTTPStatus

from bob.clients.openstack import IDENTITY, NETWORK, Client, Json
from bob.project_services.tenant import Tenant, ipv4
from sidecars.netns.records import Group, Replica, Subnet

# Neutron exempts owners that start with `network:` from security groups and anti-spoofing.
OWNER, OPEN = "bob:netns", "bob-netns"


class Ports:
    """Creates, lists and deletes the ports. Raises `BobError`."""

    def __init__(self, api: Client) -> None:
        self._api, self._all = api, Tenant(api, "")

    @cached_property
    def _service(self) -> tuple[str, str]:
        """The ids of the owning project, and of its security group that admits everything."""
        query = {"name": "service", "domain_id": "default"}
        own = Tenant(
            self._api, self._api.listed(IDENTITY, "/projects", "projects", **query)[0]["id"]
        )
        own.update("quotas", own.project, port=-1)
        group = own.ensure("security-groups", OPEN)["id"]
        rule = {"security_group_id": group, "direction": "ingress", "project_id": own.project}
        body = {"security_group_rule": rule}
        self._api.ask(NETWORK, "POST", "/security-group-rules", body, accept=(HTTPStatus.CONFLICT,))
        return own.project, group

    def project_name(self, ident: str) -> str:
        found = self._api.find(IDENTITY, f"/projects/{ident}")
        return str(found["project"]["name"]) if found else ident

    def subnet(self, ident: str) -> Subnet:
        found = self._all.get("subnets", ident)
        network = self._all.get("networks", found["network_id"])
        routes = {"0.0.0.0/0": found["gateway_ip"]} if found["gateway_ip"] else {}
        routes |= {each["destination"]: each["nexthop"] for each in found["host_routes"]}
        named = {
            "default" if to == "0.0.0.0/0" else to.removesuffix("/32"): by
            for to, by in routes.items()
        }
        overlay = network.get("provider:network_type") == "vxlan"
        return Subnet(network["id"], found["cidr"], network["mtu"], overlay, named)

    def create(
        self, name: str, group: Group, subnet: Subnet, hosts: Sequence[str]
    ) -> list[Replica]:
        """Create a port on each host. Like a VM, it joins its project's group `default`."""
        project, admits_all = self._service
        default = Tenant(self._api, group.project).own("security-groups", name="default")
        port = {
            "name": name,
            "device_id": name,
            "device_owner": OWNER,
            "project_id": project,
            "network_id": subnet.network,
            "fixed_ips": [{"subnet_id": group.subnet}],
            "port_security_enabled": True,
            "allowed_address_pairs": [{"ip_address": group.vip}] if group.vip else [],
            "security_groups": [admits_all, *(each["id"] for each in default)],
        }
        body = {"ports": [port | {"binding:host_id": each} for each in hosts]}
        return [_replica(each) for each in self._all.send(NETWORK, "POST", "ports", body)["ports"]]

    def existing(self) -> set[str]:
        """Return the ids of all such ports."""
        found = Tenant(self._api, self._service[0]).own("ports", device_owner=OWNER)
        return {each["id"] for each in found if each["device_owner"] == OWNER}

    def delete(self, port: str) -> None:
        self._all.delete("ports", port)


def _replica(port: Json) -> Replica:
    return Replica(
        port["binding:host_id"], port["id"], port["mac_address"], ipv4(port)["ip_address"]
    )
