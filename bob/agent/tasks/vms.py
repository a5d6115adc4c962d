"""Verify that none of the cloud's VMs run on this host. Read-only; no arguments or result.

VMs on a host that the `compute` service has not set up are not ours, and are ignored.
"""

from __future__ import annotations

from typing import Any

from bob.agent.work import Work
from bob.errors import Permanent
from bob.provision.wiping import COMPUTE_HOME

NAME = "vms"


def run(work: Work) -> dict[str, Any]:
    """Raise `Permanent` if any of the cloud's VMs is running."""
    from computeha.node.vms import Processes

    if work.machine.path(COMPUTE_HOME).exists():
        count = len(Processes(work.machine.path("/proc")).vms())
        if count:
            raise Permanent(
                f"{count} VMs are running on this host and would be killed",
                cure=f"Live-migrate them: bob maintain {work.node}, or openstack server migrate "
                "--live-migration. Or delete them: bob vm rm.",
            )
    return {}
