"""The step of a drain that waits for a host's namespaces to move."""

from __future__ import annotations

from bob.errors import DeadlinePassed
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.project_services.netns import decide, sense
from bob.state.view import LEAVING, MEMBER
from bob.waiting import Deadline
from sidecars.netns.records import Status

RECOVERY_SECONDS = 120.0


class MoveNamespaces(Step[OperationContext]):
    """Waits for the robot's placement loop, which acts once the node is marked.

    A host that is down has nothing to hand over. A pinned replica stays, so the others must form
    a quorum. A failover needs a healthy netns service here and on another host. If that takes too
    long, the step warns and the drain continues: a broken host must not block its own maintenance.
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
        left = _served(status, host)
        if not left or self.warnings or context.consul.catalog.serf_health(host) != "passing":
            return DONE
        return needed(f"it still runs the {left[0]}; see bob doctor")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        try:
            self.wait_until_done(context, Deadline(RECOVERY_SECONDS, deadline.clock))
        except DeadlinePassed:
            host, healthy = context.target, context.consul.catalog.passing_nodes(sense.SERVICE)
            if not healthy > {host}:
                where = "any other host" if host in healthy else host
                self.warnings = tuple(
                    f"the {each} did not fail over: netns is not healthy on {where}"
                    for each in _served(sense.status(context.consul), host)
                )
            self.wait_until_done(context, deadline)


def _served(status: Status, host: str) -> list[str]:
    """Return the titles of the groups that have a working replica on a host."""
    serving = [n for n, states in status.states.items() if host in states and states[host].role]
    return [status.placements[name].title for name in serving if name in status.placements]
