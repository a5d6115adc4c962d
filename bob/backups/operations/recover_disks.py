"""Disaster recovery: fills a new Ceph with the disks that the cloud's `backup` lists.

Each gets its newest backup up to the time `until`, or an older one if that is damaged. No image
that exists is replaced.
"""

from __future__ import annotations

from collections.abc import Iterator

from bob.backups import decide, records, steps
from bob.backups.catalog import Backup
from bob.backups.restic import Damaged
from bob.backups.steps import StoreStep
from bob.backups.store import GLANCE_POOL, GLANCE_SNAPSHOT, Store
from bob.durations import timestamp
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView


class RestoreDisks(StoreStep):
    """What cannot be restored is reported, and does not stop the rest."""

    name = "disks"
    title = "Restore the disks of VMs, the volumes and the images"

    def use(self, context: OperationContext, store: Store) -> None:
        steps.publish(context, store)
        cloud = store.catalog.find(context.request.params["backup"])
        wanted, losses = store.description(cloud)["subjects"], list[str]()
        for number, (subject, name) in enumerate(wanted.items(), start=1):
            context.say(f"restoring {name} ({number} of {len(wanted)})")
            losses += self._restore(context, store, subject, name)
        records.report(context.records, store.name, decide.RESTORE, "; ".join(losses))

    def _restore(
        self, context: OperationContext, store: Store, subject: str, name: str
    ) -> Iterator[str]:
        until = context.request.params["until"] or float("inf")
        for backup in reversed(store.catalog.history.get(subject, ())):
            if backup.time <= until:
                try:
                    self._all_or_none(context, store, backup)
                except Damaged:
                    steps.remove_scratch(context)
                    yield f"the backup of {name} from {timestamp(backup.time)} is damaged"
                else:
                    return
        yield f"{name} has no usable backup"

    def _all_or_none(self, context: OperationContext, store: Store, backup: Backup) -> None:
        """A VM must not get disks from two backups."""
        missing = {
            part: steps.scratch(context, part.source.partition("/")[0], f"{backup.id}-{number}")
            for number, part in enumerate(backup.parts)
            if not store.rbd.exists(part.source)
        }
        for part, image in missing.items():
            steps.stage(context, store, part, image)
        for part, image in missing.items():
            store.rbd.do("rename", image, part.source)
        for part in backup.parts:
            snapshot = f"{part.source}@{GLANCE_SNAPSHOT}"
            is_glances = snapshot.startswith(GLANCE_POOL)
            if is_glances and store.rbd.ask("info", snapshot)["protected"] != "true":
                store.rbd.do("snap", "protect", snapshot)


class RecoverDisks(Kind):
    """The target is a backup target."""

    name = "recover-disks"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target),)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (RestoreDisks(),)


KIND = RecoverDisks()
