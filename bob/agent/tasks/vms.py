"""See that no virtual machine of the cloud runs on this host. Changes nothing.

    args      {}
    result    {}: there is none; else the task fails

On a host that the service `compute` did not prepare, those that run are not ours.
"""

from __future__ import annotations

from typing import Any

from bob.agent.work import Work
from bob.errors import Permanent
from bob.provision.wiping import COMPUTE_HOME

NAME = "vms"


def run(work: Work) -> dict[str, Any]:
    """See above."""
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
