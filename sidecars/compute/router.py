"""Starts Neutron's L3 agent, with routers that fail over after two missed VRRP advertisements.

Neutron has no option for that, and its VRRPv2 advertises at most once a second. The packets do not
change, so hosts with and without this work together.

    router.py /usr/bin/neutron-l3-agent OPTION...
"""

from __future__ import annotations

import sys
from typing import Any


def main() -> None:
    """Patch and run the agent. The first import applies eventlet's monkey patches."""
    sys.argv = sys.argv[1:]
    from neutron.cmd.eventlet.agents import l3  # isort: skip
    from neutron.agent.linux.keepalived import KeepalivedInstance

    original = KeepalivedInstance.build_config

    def build_config(instance: Any) -> list[str]:
        *lines, brace = original(instance)
        return [*lines, "    down_timer_adverts 2", brace]

    KeepalivedInstance.build_config = build_config
    sys.exit(l3.main())


if __name__ == "__main__":
    main()
