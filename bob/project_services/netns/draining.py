"""The step of a drain that waits for a host's namespaces to move."""

from __future__ import annotations

from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.project_services.netns import decide, sense
from bob.state.view import LEAVING, MEMBER
from bob.waiting import Deadline


class MoveNamespaces(Step[OperationContext]):
    """Waits for the robot's placement loop, which acts once the node is marked.

    Neither a host that is down nor the last one has anything to hand over. A pinned replica
    stays, so the others must form a quorum.
    """

    name = "namespaces"
    title = "Fail over load balancers and gateways, and check Kubernetes' quorum"
    timeout = 300.0

    def probe(self, context: OperationContext) -> Probe:
        status, host = sense.status(context.consul), context.target
        for name, each in status.placements.items():
            if (
                each.pinned
                and host in each.hosts
                and "quorum-loss" not in context.operation.accepted
            ):
                nodes = {node: spec.state for node, spec in context.records.nodes().items()}
                away = {node for node, state in nodes.items() if state != MEMBER}
                if decide.needs(status.of(name), host, away, for_good=nodes.get(host) == LEAVING):
                    return needed(f"the {each.title} needs it for its quorum; see bob doctor")
        serving = [n for n, states in status.states.items() if host in states and states[host].role]
        left = [status.placements[name].title for name in serving if name in status.placements]
        if not left or not sense.passing(context.consul) > {host}:
            return DONE
        return needed(f"it still runs the {left[0]}; see bob doctor")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self.wait_until_done(context, deadline)
