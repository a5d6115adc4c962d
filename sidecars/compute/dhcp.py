"""Starts Neutron's DHCP agent, and makes it stop the metadata proxy of a deleted network.

The agent runs `kill` in the network's namespace, which it may have deleted with the DHCP port.

    dhcp.py /usr/bin/neutron-dhcp-agent OPTION...
"""

from __future__ import annotations

import sys
from typing import Any


def main() -> None:
    """Patch and run the agent. The first import applies eventlet's monkey patches."""
    sys.argv = sys.argv[1:]
    from neutron.cmd.eventlet.agents import dhcp  # isort: skip
    from neutron.agent.metadata.driver import MetadataDriver

    original = MetadataDriver.destroy_monitored_metadata_proxy

    def destroy(monitor: Any, uuid: str, conf: Any, ns_name: str) -> None:
        original(monitor, uuid, conf, None)

    MetadataDriver.destroy_monitored_metadata_proxy = staticmethod(destroy)
    sys.exit(dhcp.main())


if __name__ == "__main__":
    main()
