"""The step of a drain that waits for a host's namespaces to move."""

from __future__ import annotations

from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.project_services.netns import sense
from bob.waiting import Deadline


class MoveNamespaces(Step[OperationContext]):
    """Waits for the robot's placement loop, which acts once the node is marked.

    Neither a host that is down nor the last one has anything to hand over.
    """

    name = "namespaces"
    title = "Fail over load balancers and VPN gateways"
    timeout = 300.0

    def probe(self, context: OperationContext) -> Probe:
        status, host = sense.status(context.consul), context.target
        serving = [n for n, states in status.states.items() if host in states and states[host].role]
        left = [status.placements[name].title for name in serving if name in status.placements]
        if not left or not sense.passing(context.consul) > {host}:
            return DONE
        return needed(f"it still runs the {left[0]}; see bob doctor")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self.wait_until_done(context, deadline)
