"""Wait for the evacuation of a rehearsed host's VMs.

This is not a step of the operation, whose lock would keep the robot from replacing servers
meanwhile.
"""

from __future__ import annotations

from bob.clients.consul import Consul
from bob.errors import DeadlinePassed, Temporary
from bob.state.cluster_records import compute_hosts
from bob.waiting import Deadline, wait_for

SECONDS = 600.0  # compute HA takes five minutes to retry an evacuation that Nova has lost
POLL_SECONDS = 2.0


def await_evacuation(consul: Consul, node: str, deadline: Deadline | float = SECONDS) -> bool:
    """Wait until compute HA is done with the VMs of a node; return whether it was in time."""

    def done() -> bool:
        try:
            host = compute_hosts(consul).get(node)
        except Temporary:
            return False
        return host is None or not host.waits

    try:
        return wait_for(done, what="the evacuation", deadline=deadline, interval=POLL_SECONDS)
    except DeadlinePassed:
        return False
