"""An instance that has failed a check for its `restart_after` seconds is restarted.

Time in which the CPUs of its host were saturated does not count: a slow instance is not hung, and
its restart would only add to the load. Nomad's own `check_restart` cannot tell the two apart.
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
LONGEST_GAP = 30.0  # between two views; of a longer one nothing is known


class HungInstances:
    """See the module. `memory` holds for how long each check has failed, and when that was seen."""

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
        """Each failing check that can cause a restart, its allocation, and after how long.

        Besides the job's own Consul service, those named JOB-PORT count, like nova-console. Others,
        like redis-master, fail by design.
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
    """0: never. Consul tells only the type of a check, and a script's is `ttl`."""
    kind = "script" if check.type == "ttl" else check.type
    limits = [each.restart_after for each in service.all_checks if each.kind == kind]
    return max(limits) if limits and all(limits) else 0.0


def _restart(allocation: str, context: LeaderContext) -> None:
    context.nomad.rollouts.restart(allocation)


DUTY = HungInstances(own_catalogue())
