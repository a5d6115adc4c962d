"""Runs Ironic's conductor, patched for Neutron addresses, pinned certificates and checksums.

Ironic leaves address assignment to the DHCP server, which would then need its own pool.
"""

from __future__ import annotations

import hashlib
import sys
import time
from pathlib import Path
from typing import Any

from ironic.cmd import conductor  # must come first: applies eventlet's monkey patches
from ironic.common import neutron
from ironic.dhcp.dnsmasq import DnsmasqDHCPApi
from ironic.drivers.modules import deploy_utils
from ironic.drivers.modules.redfish import utils as redfish

from sidecars.openstack.pinning import install, place_of

describe, parse = DnsmasqDHCPApi.update_dhcp_opts, redfish.parse_driver_info
cache = deploy_utils._cache_and_convert_image
pins: dict[tuple[str, int], str] = {}


def cache_with_checksum(task: Any, info: dict[str, Any], image: Any = None) -> None:
    """Fetch an image, and hash it for the agent if it was written to Ceph without Glance."""
    cache(task, info, image)
    if image and not (info.get("image_checksum") or info.get("image_os_hash_value")):
        digest = hashlib.sha256()
        with Path(deploy_utils._get_http_image_symlink_file_path(task.node.uuid)).open(
            "rb"
        ) as file:
            while chunk := file.read(2**20):
                digest.update(chunk)
                time.sleep(0)  # lets the other green threads run
        info.update(image_os_hash_algo="sha256", image_os_hash_value=digest.hexdigest())


def parse_with_pin(node: Any) -> Any:
    """Parse a node's Redfish settings, and pin its `redfish_fingerprint`."""
    found = parse(node)
    pins[place_of(found["address"])] = node.driver_info.get("redfish_fingerprint", "")
    return found


def describe_with_address(self: DnsmasqDHCPApi, task: Any, options: Any, vifs: Any = None) -> None:
    """Write the node's dnsmasq host entries, adding its Neutron address."""
    describe(self, task, options, vifs)
    ports = neutron.get_client(context=task.context)
    for mac in {port.address for port in task.ports if port.pxe_enabled}:
        file = Path(self._host_file_path(mac))
        for port in ports.ports(mac_address=mac):
            address = port.fixed_ips[0]["ip_address"]
            file.write_text(f"{address},{file.read_text()}")


if __name__ == "__main__":
    DnsmasqDHCPApi.update_dhcp_opts = describe_with_address
    redfish.parse_driver_info = parse_with_pin
    deploy_utils._cache_and_convert_image = cache_with_checksum
    install(pins)
    sys.exit(conductor.main())
