"""Deregisters instances from Consul's catalog whose allocation has ended.

An agent deregisters an instance with the token that registered it. If Nomad has revoked that token
first, as when a host returns from a power loss, Consul 1.14 keeps the instance, and its check keeps
its last status. A failing one would block `bob update` for good, and a passing one would attract
requests. A live instance would be registered again by its agent.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from math import inf

from bob import logs
from bob.clients.consul import Check
from bob.operations.duty import Action, Do, Memory
from bob.operations.step import LeaderContext
from bob.state.status.snapshot import ALLOCATION_OF
from bob.state.view import ClusterView

INTERVAL = 10.0
GRACE_SECONDS = 30.0  # the agent usually deregisters it within a second
SWEEP_SECONDS = 3600.0  # without a change; this also repeats a sweep that has failed

Instances = dict[tuple[str, str], str]
"""The service of each instance, by its node and id."""


class StaleInstances:
    """Schedules a sweep, since a view has no passing checks.

    One is due after allocations or live nodes change, and while a stale instance fails its check.
    """

    name = "stale-instances"
    interval = INTERVAL

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if not view.nomad_known:
            return ()
        running = {e.id for job in view.jobs.values() for e in job.allocations if not e.over}
        seen = running, {*filter(view.alive, view.specs)}
        changed = view.services and seen != memory.get("seen")
        if changed or _stale(view, _instances(view.failing)):
            memory["seen"], memory["due"] = seen, min(memory.get("due", inf), now + GRACE_SECONDS)
        if now < memory.get("due", inf):
            return ()
        memory["due"] = now + SWEEP_SECONDS
        return [Do("look for stale instances", _sweep)]


def _sweep(context: LeaderContext) -> None:
    """Deregister the stale instances. Nomad is asked last, so it knows the new ones."""
    found, view = _instances(context.consul.catalog.checks()), context.view()
    for name in sorted(view.services.keys() - found.values()):  # those without a check
        found |= {(each.node, each.id): name for each in context.consul.catalog.service(name)}
    for (node, instance), name in _stale(view, found).items():
        if all(each.over for each in context.nomad.state.allocations(name) if each.id in instance):
            logs.get().info("stale instance", service=name, node=node)
            context.consul.catalog.deregister_service(node, instance)


def _instances(checks: Iterable[Check]) -> Instances:
    return {(each.node, each.service_id): each.service_name for each in checks}


def _stale(view: ClusterView, instances: Instances) -> Instances:
    """Return the stale instances. Unknown jobs are ignored."""
    over = {each.id: each.over for job in view.jobs.values() for each in job.allocations}
    return {
        (node, instance): name
        for (node, instance), name in instances.items()
        if view.nomad_known
        and (allocation := ALLOCATION_OF.match(instance))
        and view.alive(node)
        and over.get(allocation[1], name in view.services)
    }


DUTY = StaleInstances()
