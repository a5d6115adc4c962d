"""Stop nova-compute and Neutron's agents. VMs, their flows, routers and DHCP servers keep running.

The compute service starts them again.
"""

from __future__ import annotations

from typing import Any

from bob.agent.units import Units
from bob.agent.work import Work

NAME = "stop-compute"
UNITS = ("nova-compute", "bob-vm-metadata", "bob-vm-dhcp", "bob-vm-router", "bob-vm-switch")


def run(work: Work) -> dict[str, Any]:
    """Stop the units, skipping any that this host does not have."""
    units = Units(work.machine, work.deadline)
    for unit in UNITS:
        units.stop(unit)
    return {}
