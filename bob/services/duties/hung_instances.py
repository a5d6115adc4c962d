"""Restarts instances that have failed a check for its `restart_after` seconds.

Time during which the host's CPUs were saturated does not count: a slow instance is not hung, and a
restart would only add load. Nomad's own `check_restart` cannot tell the two apart.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from bob.clients.consul import Check
from bob.errors import BobError
from bob.operations.duty import Action, Do, Memory
from bob.operations.step import LeaderContext
from bob.services.catalogue import Catalogue, Service, own_catalogue
from bob.state.view import ClusterView

INTERVAL = 10.0
LONGEST_GAP = 30.0  # most seconds counted between two views; the rest is unobserved


class HungInstances:
    """Restarts hung instances. `memory` holds each check's time failing, and the last poll time."""

    name = "hung-instances"
    interval = INTERVAL

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        before: dict[str, float] = memory.get("failing", {})
        passed = min(now - memory.get("at", now), LONGEST_GAP)
        failing: dict[str, float] = {}
        hung: dict[str, str] = {}
        for check, allocation, limit in self._watched(view):
            counts = check.id in before and check.node not in view.saturated
            seconds = before.get(check.id, 0.0) + (passed if counts else 0.0)
            if seconds >= limit:
                what = f"{check.service_name} on {check.node}"
                hung[allocation] = f"restart {what}, which has failed its check for {limit:.0f} s"
            else:
                failing[check.id] = seconds
        memory["failing"], memory["at"] = failing, now
        return [
            Do(title, partial(_restart, allocation), notify=True)
            for allocation, title in hung.items()
        ]

    def _watched(self, view: ClusterView) -> Iterator[tuple[Check, str, float]]:
        """Yield each failing check that can trigger a restart, its allocation and time limit.

        This covers the job's own Consul service and those named JOB-PORT, like nova-console.
        Others, like redis-master, fail by design.
        """
        catalogue = self._catalogue.extended(view.catalogue)
        for check in view.failing:
            name, _, port = check.service_name.rpartition("-")
            job = view.jobs.get(check.service_name) or view.jobs.get(name)
            if job is None or job.id not in view.services or not view.alive(check.node):
                continue
            try:
                service = catalogue.service(job.id)
            except BobError:  # the duty `services` reports that
                continue
            if job.id != check.service_name and port not in service.https:
                continue
            limit = _restart_after(service, check)
            for each in job.allocations:
                if limit and each.running and each.id in check.service_id:
                    starting = 0.0 if each.healthy else service.update.deadline
                    yield check, each.id, limit + starting


def _restart_after(service: Service, check: Check) -> float:
    """Return the `restart_after` that applies to a Consul check, or 0 for never.

    Checks can be matched only by type, and Consul reports script checks as `ttl`.
    """
    kind = "script" if check.type == "ttl" else check.type
    limits = [each.restart_after for each in service.all_checks if each.kind == kind]
    return max(limits) if limits and all(limits) else 0.0


def _restart(allocation: str, context: LeaderContext) -> None:
    context.nomad.rollouts.restart(allocation)


DUTY = HungInstances(own_catalogue())
