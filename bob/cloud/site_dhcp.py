"""VMs that get their address from the site's own DHCP server.

Neutron has no subnet there, so each VM needs a port without an address. Nova then describes no NIC
on the config drive: a boot hook asks for a lease, and prints the address on the serial console.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from bob.cloud.defaults import Cloud
from bob.cloud.user_data import combined
from bob.machine.caching import Say
from bob.waiting import wait_for

DESCRIPTION = "The site's DHCP server gives out the addresses of "
BOBS_PORTS = PORT, OWN_PORT = "bob-site-dhcp", "bob-own-mac"
ADDRESS = "dhcp-address"  # key of a VM's metadata: its first lease
LEASE_SECONDS = 900.0  # cloud-init needs minutes on an emulated CPU
LOOK_SECONDS = 3.0
BOOT_HOOK = """\
#cloud-boothook
#!/bin/sh
nic=$(grep -l {mac} /sys/class/net/*/address | cut -d/ -f5)
lease() {{ ip -4 -o address show dev "$nic" scope global | grep -o 'inet [0-9.]*'; }}
(
  [ -n "$(lease)" ] || {{
    ip link set "$nic" up
    dhclient "$nic" || dhcpcd -4 "$nic" || udhcpc -i "$nic" || nmcli device connect "$nic"
  }}
  for _ in $(seq 300); do [ -z "$(lease)" ] || break; sleep 2; done
  echo "{mac} $(lease)" >/dev/console
) </dev/null >/dev/null 2>&1 &
"""


def description(subnet: IPv4Network) -> str:
    """Return the Neutron description that marks a site-DHCP network."""
    return f"{DESCRIPTION}{subnet}"


def subnet_of(text: str) -> IPv4Network | None:
    """Parse the subnet out of a `description`; return None for any other text."""
    with suppress(ValueError):
        if text.startswith(DESCRIPTION):
            return IPv4Network(text.removeprefix(DESCRIPTION))
    return None


def is_left_over(port: Any) -> bool:
    """Return whether this is Bob's port for a deleted VM. Nova deletes only its own ports."""
    return port.name in BOBS_PORTS and not port.device_id


def noted_address(metadata: Mapping[str, str]) -> str:
    """Return a VM's first lease from its metadata, or "" if invalid: the owner can edit it."""
    with suppress(ValueError):
        return str(IPv4Address(metadata.get(ADDRESS, "")))
    return ""


def with_boot_hook(user_data: bytes, mac: str) -> bytes:
    """Prepend the DHCP boot hook to the user data."""
    return combined(BOOT_HOOK.format(mac=mac).encode(), user_data)


def address_in(console: str, mac: str, subnet: IPv4Network) -> str:
    """Return the last address in `subnet` on a console line that contains `mac`, or ""."""
    found = ""
    for line in console.splitlines():
        for text in re.findall(r"[0-9]{1,3}(?:\.[0-9]{1,3}){3}", line) if mac in line else ():
            with suppress(ValueError):
                found = text if IPv4Address(text) in subnet else found
    return found


def await_address(cloud: Cloud, server: Any, subnet: IPv4Network, say: Say) -> str:
    """Wait for a running VM's lease, and store it in its metadata. Raises `DeadlinePassed`."""
    mac = next(iter(cloud.network.ports(device_id=server.id))).mac_address

    def told() -> str:
        say(f"{server.name}: waiting for its address from the site's DHCP server")
        output = cloud.compute.get_server_console_output(server.id) or {}
        return address_in(output.get("output", ""), mac, subnet)

    address = wait_for(
        told,
        what=f"{server.name} ({mac}) reports an address of {subnet}",
        deadline=LEASE_SECONDS,
        interval=LOOK_SECONDS,
        cure="Check that the switch carries the VLAN to every host, and look for the lease on "
        f"your DHCP server. Its console: bob vm console {server.name}",
    )
    cloud.compute.set_server_metadata(server.id, **{ADDRESS: address})
    return address
