"""Deregisters instances from Consul's catalog whose allocation has ended.

An agent deregisters an instance with the token that registered it. If Nomad has revoked that token
first, as when a host returns from a power loss, Consul 1.14 keeps the instance. Its failing check
would block `bob update` for good. A live instance would be registered again by its agent.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from bob.operations.duty import Action, Do, Memory
from bob.operations.step import LeaderContext
from bob.state.status.snapshot import allocation_of
from bob.state.view import ClusterView

INTERVAL = 10.0
GRACE_SECONDS = 30.0  # the agent usually deregisters it within a second


class StaleInstances:
    """Deregisters stale instances. `memory` holds when each was first seen to be stale."""

    name = "stale-instances"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        before: dict[tuple[str, str], float] = memory.get("since", {})
        stale = _stale(view) if view.nomad_known else {}
        since = memory["since"] = {instance: before.get(instance, now) for instance in stale}
        return [
            Do(f"deregister a stale instance of {name} on {node}", partial(_remove, node, ident))
            for (node, ident), name in stale.items()
            if now - since[node, ident] >= GRACE_SECONDS
        ]


def _stale(view: ClusterView) -> dict[tuple[str, str], str]:
    """Map each stale instance's node and id to its service. Unknown jobs are ignored."""
    over = {each.id: each.over for job in view.jobs.values() for each in job.allocations}
    return {
        (check.node, check.service_id): check.service_name
        for check in view.failing
        if (allocation := allocation_of(check))
        and view.alive(check.node)
        and over.get(allocation, check.service_name in view.services)
    }


def _remove(node: str, instance: str, context: LeaderContext) -> None:
    context.consul.catalog.deregister_service(node, instance)


DUTY = StaleInstances()
