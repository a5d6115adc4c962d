"""Stops using a target. Its repository is not touched."""

from __future__ import annotations

from bob.backups import steps
from bob.backups.operations.add_backup_target import forget
from bob.backups.steps import Alone
from bob.keys import BACKUP_TARGETS
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.waiting import Deadline


class Forget(Once):
    """Deletes the target's RBD snapshots and records, with its secrets last."""

    name = "forget"
    title = "Delete its RBD snapshots, its schedule and the cluster's copy of its key"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if steps.has_ceph(context) and context.consul.kv.get(BACKUP_TARGETS + context.target):
            with steps.store_of(context) as store:
                store.sweep((), pools=steps.ceph_pools(context))
        forget(context)


class RemoveTarget(Alone):
    """The operation that unregisters a backup target."""

    name = "remove-backup-target"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Forget(),)


KIND = RemoveTarget()
