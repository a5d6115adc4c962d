"""Runs Ironic's conductor, patched to give each bare-metal node its Neutron address.

Ironic leaves address assignment to the DHCP server, which would then need its own pool.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any

from ironic.cmd import conductor  # must come first: applies eventlet's monkey patches
from ironic.common import neutron
from ironic.dhcp.dnsmasq import DnsmasqDHCPApi

describe = DnsmasqDHCPApi.update_dhcp_opts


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
    sys.exit(conductor.main())
