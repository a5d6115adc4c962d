"""A drill: restores a VM without a network, boots it and deletes it.

Uses the given `backup`, or else picks the VMs round-robin.
"""

from __future__ import annotations

import time

from bob.backups import decide, records, steps
from bob.backups.catalog import Backup, time_of
from bob.backups.restoring import (
    TASK_SECONDS,
    Create,
    Fetch,
    Start,
    Stop,
    Swap,
    remove_copies,
    server_of,
)
from bob.backups.steps import Shared
from bob.backups.store import Store
from bob.backups.subjects import HOST
from bob.backups.taking import GUEST
from bob.errors import Permanent
from bob.operations.once import Once, note, recall, run_task
from bob.operations.record import ROBOT, Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import Api
from bob.state.view import ClusterView
from bob.waiting import Deadline, wait_for
from computeha.evacuation.nova import host_name

BOOT_WRITES = 256 * 1024  # bytes; a boot loader writes far less
MOST_NOTED = 200


class Choose(Fetch):
    """Picks and fetches a backup. A failure is recorded per VM; the rotation still advances."""

    work = decide.DRILL
    distrusts_cache = True

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not recall(context, "counted"):
            left = (status := steps.status_of(context)).drills_left
            if context.operation.requested_by == ROBOT:
                left = max((left or min(status.drill_vms, status.vms)) - 1, 0)
            records.update(
                context.records, context.target, drill_attempted=time.time(), drills_left=left
            )
            note(context, "counted", True)
        super().run(context, deadline)

    def chosen(self, context: OperationContext, store: Store) -> Backup:
        if "backup" in context.request.params:
            return super().chosen(context, store)
        if noted := recall(context, "backup"):
            return Backup.model_validate(noted)
        newest = records.latest(context.consul, context.target)
        if not (found := decide.next_drill(newest, steps.status_of(context))):
            raise Permanent("no VM has a backup yet, or all have drill=off")
        records.update(context.records, context.target, drill_subject=found.subject)
        return found

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if context.operation.cause:
            _note_result(context, steps.error_of(context))
        super().undo(context, deadline)


def _note_result(context: OperationContext, error: str) -> None:
    """Record the drill's error for its VM. An empty string clears the previous error."""
    if noted := recall(context, "backup"):
        backup, failed = Backup.model_validate(noted), steps.status_of(context).failed_drills
        kept = [each for each in failed.items() if each[0] != backup.subject][1 - MOST_NOTED :]
        own = {backup.subject: f"{backup.name}: {error}"[:300]} if error else {}
        records.update(context.records, context.target, failed_drills=dict(kept) | own)


class AwaitBoot(Once):
    """Waits for proof of boot. If the guest had an agent when backed up, it must respond."""

    name = "boot"
    title = "Wait until it has booted"
    timeout = 900.0

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        backup, api = Backup.model_validate(recall(context, "backup")), Api(context)

        def proof() -> str:
            if not (server := server_of(context, api)):
                raise Permanent("the drill's VM has been deleted")
            host = host_name(server[HOST])
            seen = run_task(context, host, GUEST, TASK_SECONDS, action="look", vm=server["id"])
            if seen["agent"]:
                return "its guest agent answered"
            wrote = seen["written"] >= BOOT_WRITES and not backup.frozen
            return "its system wrote to its disk" if wrote else ""

        found = wait_for(proof, what=f"the boot of {backup.name}", deadline=deadline, interval=5.0)
        seconds = round(time.time() - time_of(context.operation.id))
        drill = records.Drill(name=backup.name, time=time.time(), seconds=seconds, proof=found)
        records.update(context.records, context.target, drill=drill)
        _note_result(context, "")
        context.say(f"{backup.name} has booted: {found}")


class Delete(Once):
    """Deletes the drill's VM and everything created for it."""

    name = "delete"
    title = "Delete the VM"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        remove_copies(context)
        Create().undo(context, deadline)
        for work in (decide.DRILL, decide.RESTORE):
            records.report(context.records, context.target, work, "")


class Drill(Shared):
    """The operation that test-restores one VM."""

    name = "drill"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target, decide.DRILL),)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Choose(), Create(), Stop(), Swap(), Start(), AwaitBoot(), Delete())


KIND = Drill()
