"""Requests the backups and drills that are due, and reports on them."""

from __future__ import annotations

from collections.abc import Sequence

from bob.backups import decide, records
from bob.monitoring import documents
from bob.operations.duty import Action, Do, Memory, Submit
from bob.operations.record import Request
from bob.operations.step import LeaderContext
from bob.state.view import RECOVERY, ClusterView
from healthcheck.findings import Finding, Level

WAITS_FOR = frozenset({"cluster", "power"})
NO_TARGET = Finding(
    Level.NOTE, "backups", "no VM is backed up", "Add a target: bob backups target add NAME URL"
)


class BackupSchedule:
    """It remembers what it has reported."""

    name = "backup-schedule"
    interval = 20.0

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        actions: list[Action] = []
        targets = records.statuses(view.routines)
        found = [f for name, s in targets.items() for f in decide.findings(name, s, view.now)]
        found += [NO_TARGET] if "compute" in view.services and not targets else []

        def report(context: LeaderContext) -> None:
            documents.report(context.consul, "backups", *found)
            memory["reported"] = found

        if found != memory.get("reported", None if targets else []):
            actions.append(Do("report on the backups", report))
        if RECOVERY in view.routines or WAITS_FOR & view.held.keys():
            return actions
        if any(records.scope(name) in view.held for name in targets):
            return actions  # one at a time, so that the limit holds
        for name, status in targets.items():
            if due := decide.backup_due(status, view.now):
                return [*actions, Submit(Request("back-up", name, {"due": due}), "it is due")]
            if decide.drill_due(status, view.now):
                return [*actions, Submit(Request("drill", name), "a test restore is due")]
        return actions


DUTY = BackupSchedule()
