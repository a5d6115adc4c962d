"""The ports and floating IPs that Bob creates for a VM. Nova deletes only its own."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from bob.cloud import site_dhcp
from bob.cloud.defaults import Cloud
from bob.errors import Permanent, UsageError

if TYPE_CHECKING:
    from bob.cloud.networks import Network

FLOATING = "Released with its VM by bob vm rm"


@dataclass(frozen=True)
class Nic:
    """A requested NIC. Neutron assigns `mac` and `address` if they are empty."""

    network: Network
    mac: str = ""
    address: str = ""

    @property
    def needs_port(self) -> bool:
        """Whether Bob must create the port, because Nova cannot."""
        return bool(self.mac or self.network.site_dhcp)


def check(cloud: Cloud, nic: Nic, count: int) -> None:
    """Raise `BobError` if the MAC is taken, or `count` more floating IPs exceed the quota."""
    for port in _holders(cloud, nic):
        if not site_dhcp.is_left_over(port):
            raise UsageError(
                f"the MAC address {nic.mac} is in use on {nic.network.name}",
                cure="For a second copy of a VM, add --new-macs.",
            )
    if nic.network.external:
        quota = cloud.network.get_quota(cloud.current_project_id).floating_ips
        if 0 <= quota < count + sum(not _is_spare(each) for each in _floating(cloud)):
            raise Permanent(
                f"the project's quota of {quota} addresses is used up",
                cure="Remove a VM, or ask the operator for: bob project set NAME --addresses N",
            )


def create_port(cloud: Cloud, nic: Nic, groups: Sequence[str]) -> Any:
    """Create the port for a NIC. `groups` are security group names or ids."""
    for port in filter(site_dhcp.is_left_over, _holders(cloud, nic)):
        cloud.network.delete_port(port)
    own = cloud.network.security_groups(project_id=cloud.current_project_id)
    chosen = [each for each in own if {each.name, each.id} & {*groups}]
    fields: dict[str, Any] = {"name": site_dhcp.OWN_PORT}
    fields |= {"mac_address": nic.mac} if nic.mac else {}
    if nic.network.site_dhcp:
        # The port may use any source address in the subnet, so members of `default` would accept
        # the whole subnet.
        chosen = [each for each in chosen if each.name != "default"]
        fields |= {
            "name": site_dhcp.PORT,
            "fixed_ips": [],
            "is_port_security_enabled": True,
            "allowed_address_pairs": [{"ip_address": str(nic.network.subnet)}],
        }
    elif nic.address:
        fields["fixed_ips"] = [{"ip_address": nic.address}]
    return cloud.network.create_port(
        network_id=nic.network.id, security_group_ids=[each.id for each in chosen], **fields
    )


def add_floating_ip(cloud: Cloud, server: str, network: Network) -> str:
    """Give a VM a floating IP, first releasing any left by VMs deleted in Horizon."""
    port = next(iter(cloud.network.ports(device_id=server, network_id=network.id)))
    for spare in filter(_is_spare, _floating(cloud)):
        cloud.network.delete_ip(spare)
    made = cloud.network.create_ip(
        floating_network_id=network.external, port_id=port.id, description=FLOATING
    )
    return str(made.floating_ip_address)


@contextmanager
def released(cloud: Cloud, servers: Sequence[Any]) -> Iterator[None]:
    """Release Bob's ports and floating IPs of the VMs that the block deletes.

    They are looked up beforehand, because deletion removes their link to the VM.
    """
    ports = {port.id: port for each in servers for port in cloud.network.ports(device_id=each.id)}
    floating = [ip for port in ports for ip in cloud.network.ips(port_id=port)]
    yield
    for address in floating:
        if address.description == FLOATING:
            cloud.network.delete_ip(address)
    for port in ports.values():
        if port.name in site_dhcp.BOBS_PORTS:
            cloud.network.delete_port(port)


def _holders(cloud: Cloud, nic: Nic) -> list[Any]:
    return list(
        cloud.network.ports(network_id=nic.network.id, mac_address=nic.mac) if nic.mac else ()
    )


def _floating(cloud: Cloud) -> list[Any]:
    return list(cloud.network.ips(project_id=cloud.current_project_id))


def _is_spare(address: Any) -> bool:
    return address.description == FLOATING and not address.port_id
