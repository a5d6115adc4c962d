"""Updates the hosts in their window, and balances after an update or a host's return."""

from __future__ import annotations

from collections.abc import Sequence

from bob.monitoring import documents
from bob.operations.duty import Action, Do, Memory, Submit
from bob.operations.step import LeaderContext
from bob.state.view import MEMBER, ClusterView
from bob.updates import health, requests, settings
from bob.updates.settings import Settings
from healthcheck.findings import Finding, Level

CALM_SECONDS = 300.0  # a host that has just returned may fail again


def _mark(context: LeaderContext) -> None:
    Settings.change(context.records, settings.NAME, lambda _: {"unbalanced": True})


class Updates:
    """Submits updates and balancing when they are due.

    Its memory holds the hosts that were in service, and since when the cluster has been healthy.
    """

    name = "updates"
    interval = 20.0

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if settings.NAME not in view.routines:
            return ()
        known, actions = Settings.model_validate(view.routines[settings.NAME]), list[Action]()

        def report(context: LeaderContext) -> None:
            cure = "Fix the cause, then: bob update"
            finding = Finding(Level.WARNING, "host update", known.error, cure)
            documents.report(context.consul, settings.NAME, finding if known.error else None)
            memory["reported"] = known.error

        if known.error != memory.get("reported"):
            actions.append(Do("report on the last update", report))
        serving = {n for n, spec in view.specs.items() if spec.state == MEMBER and view.alive(n)}
        if known.balance and not known.unbalanced and serving - memory.get("serving", serving):
            actions.append(Do("note that a host has returned", _mark))
        memory["serving"] = serving
        busy = any(scope == settings.SCOPE or scope.startswith("backups/") for scope in view.held)
        if busy or any(health.of_cluster(view)):
            memory.pop("calm", None)
        calm = now - memory.setdefault("calm", now) >= CALM_SECONDS
        if not busy and (until := known.open_until(view.now)):
            request = requests.update(view.cluster.name, list(view.specs), until=until)
            actions.append(Submit(request, "its window is open"))
        elif calm and known.balance and known.unbalanced and "compute" in view.services:
            actions.append(Submit(requests.balance(view.cluster.name), "hosts have returned"))
        return actions


DUTY = Updates()
