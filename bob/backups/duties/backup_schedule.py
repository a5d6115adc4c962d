"""Requests the backups, copies, drills and verifications that are due, and reports on them."""

from __future__ import annotations

from collections.abc import Sequence

from bob.backups import decide, records
from bob.monitoring import documents
from bob.operations.duty import Action, Do, Memory, Submit
from bob.operations.step import LeaderContext
from bob.state.view import RECOVERY, ClusterView
from healthcheck.findings import Finding, Level

WAITS_FOR = frozenset({"cluster", "power"})
NO_TARGET = Finding(
    Level.NOTE, "backups", "no VM is backed up", "Add a target: bob backups target add NAME URL"
)


class BackupSchedule:
    """The duty that submits due backup work, and publishes findings when they change."""

    name = "backup-schedule"
    interval = 20.0

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        actions: list[Action] = []
        targets = records.statuses(view.routines)
        found = [f for name, s in targets.items() for f in decide.findings(name, s, view.now)]
        found += [each for name in targets for each in decide.copy_findings(name, targets)]
        is_backed_up = any(not each.read_only for each in targets.values())
        found += [NO_TARGET] if "compute" in view.services and not is_backed_up else []

        def report(context: LeaderContext) -> None:
            documents.report(context.consul, "backups", *found)
            memory["reported"] = found

        if found != memory.get("reported", None if targets else []):
            actions.append(Do("report on the backups", report))
        if RECOVERY in view.routines or WAITS_FOR & view.held.keys():
            return actions
        due = (
            each for name in targets for each in decide.work_due(name, targets, view.held, view.now)
        )
        return [*actions, *(Submit(each, "it is due") for each in due)]


DUTY = BackupSchedule()
