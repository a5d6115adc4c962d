"""Adds and removes the NICs of an existing VM."""

from __future__ import annotations

from typing import Any

from openstack.exceptions import BadRequestException, ConflictException

from bob.cloud import defaults, networks, site_dhcp
from bob.errors import UsageError
from bob.vms import nics
from bob.vms.session import Session
from bob.waiting import wait_for

DETACH_SECONDS = 200.0  # Nova asks the guest for 160 s


def add(session: Session, server: Any, network: str) -> Any:
    """Add a NIC with the firewall rules of the VM's first. The session must be in its project."""
    cloud = session.cloud
    found = networks.named(networks.of_project(cloud)[0], network)
    ports = sorted(cloud.network.ports(device_id=server.id), key=lambda each: each.created_at)
    groups = ports[0].security_group_ids if ports else ("default", defaults.ensure_group(cloud))
    port = nics.create_port(cloud, nics.Nic(found), groups)
    try:
        cloud.compute.create_server_interface(server, port_id=port.id)
    except (BadRequestException, ConflictException):  # after other errors it may yet be attached
        cloud.network.delete_port(port)
        raise
    if found.external and not ports:
        nics.add_floating_ip(cloud, server.id, found)
    session.say(f"added the NIC {port.mac_address} on {found.name}")
    return cloud.compute.get_server(server.id)


def remove(session: Session, server: Any, mac: str) -> Any:
    """Remove a NIC, and release the addresses that Bob has given it."""
    neutron = session.cloud.network
    ports = {each.mac_address: each for each in neutron.ports(device_id=server.id)}
    if (port := ports.get(mac.lower())) is None:
        cure = f"It has: {', '.join(ports) or 'none'}."
        raise UsageError(f"{server.name} has no NIC {mac!r}", cure=cure)
    floating = [each for each in neutron.ips(port_id=port.id) if each.description == nics.FLOATING]
    session.cloud.compute.delete_server_interface(port.id, server)
    wait_for(
        lambda: all(each.id != port.id for each in neutron.ports(device_id=server.id)),
        what="the guest to release the NIC",
        deadline=DETACH_SECONDS,
        interval=1.0,
        cure="Shut the VM down, and try again.",
    )
    for each in floating:
        neutron.delete_ip(each)
    if port.name in site_dhcp.BOBS_PORTS:
        neutron.delete_port(port)
    return session.cloud.compute.get_server(server.id)
