"""Disaster recovery: fills a new Ceph cluster with the disks listed in the cluster's `backup`.

Each subject is restored from its best undamaged backup, as ranked by `decide.for_recovery`: the
newest, or with `until`, the one from the same run and none from after `until`. Subjects in `first`
go first, and those in `skip` are omitted. Existing images are never replaced. `tight` skips the
check that Ceph has enough space.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from bob import units
from bob.backups import decide, pool, records, steps
from bob.backups.catalog import VM, Backup
from bob.backups.repositories import Repositories
from bob.backups.restic import Damaged
from bob.backups.restoring import fetch_or_mark, restore_firmware
from bob.backups.steps import StoreStep
from bob.backups.store import GLANCE_POOL, GLANCE_SNAPSHOT, Store
from bob.backups.subjects import HOST
from bob.durations import timestamp
from bob.errors import PreflightRefused
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.storage import tiers
from bob.waiting import Deadline
from computeha.evacuation.nova import host_name


class RestoreDisks(StoreStep):
    """Restores all disks. Damaged or missing backups are reported and do not stop the rest."""

    name = "disks"
    title = "Restore the disks of VMs, the volumes and the images"

    def use(self, context: OperationContext, store: Store) -> None:
        target, params = steps.repositories(context, store), context.request.params
        target.refresh()
        cloud = target.find(params["backup"])
        with target.reading(cloud) as its:
            names = its.description(cloud)["subjects"]
        skipped, first = params.get("skip", []), params.get("first", [])
        wanted = {
            each: decide.for_recovery(target.index.history(each), cloud, params["until"])
            for each in (*first, *names)
            if each not in skipped and all(e.has_disks for e in target.index.history(each))
        }
        if not params.get("tight"):
            _check_space(context, store, [known[0] for known in wanted.values() if known])
        losses, order = [f"{names[each]} was skipped" for each in skipped], list(wanted)

        def restore(subject: str) -> None:
            context.say(f"restoring {names[subject]} ({order.index(subject) + 1} of {len(order)})")
            losses.extend(list(self._restore(context, target, wanted[subject], names[subject])))

        for _, error in pool.each(restore, order, steps.status_of(context).parallel):
            raise error
        steps.summarize(context, target)
        records.report(context.records, store.name, decide.RESTORE, "; ".join(losses))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        steps.remove_scratch(context)

    def _restore(
        self, context: OperationContext, target: Repositories, backups: Sequence[Backup], name: str
    ) -> Iterator[str]:
        for backup in backups:
            try:
                with target.reading(backup) as store:
                    fetch_or_mark(
                        context, backup, partial(self._all_or_none, context, store, backup)
                    )
            except Damaged:
                for pool_name in {each.source.partition("/")[0] for each in backup.parts}:
                    for image in target.first.rbd.images(pool_name):
                        if image.startswith(steps.scratch(context, pool_name, backup.id)):
                            target.first.rbd.remove(image)
                yield f"the backup of {name} from {timestamp(backup.time)} is damaged"
            else:
                return
        yield f"{name} has no usable backup"

    def _all_or_none(self, context: OperationContext, store: Store, backup: Backup) -> None:
        """Restore all of a backup's missing disks or none, so a VM never mixes two backups."""
        missing = {
            part: steps.scratch(context, part.source.partition("/")[0], f"{backup.id}-{number}")
            for number, part in enumerate(backup.parts)
            if not store.rbd.exists(part.source)
        }
        for part, image in missing.items():
            steps.stage(context, store, part, image)
        if backup.kind == VM:
            server = (description := store.description(backup))["server"]
            if host_name(server[HOST]) in context.view().specs:  # the host may have been removed
                restore_firmware(context, server, description)
        for part, image in missing.items():
            store.rbd.do("rename", image, part.source)
        for part in backup.excluded:  # the VM would not start without it
            if tiers.kind_of(part.source) != tiers.ARRAY and not store.rbd.exists(part.source):
                store.rbd.do("create", f"--size={part.size}B", part.source)
        for part in backup.parts:
            snapshot = f"{part.source}@{GLANCE_SNAPSHOT}"
            is_glances = snapshot.startswith(GLANCE_POOL)
            if is_glances and store.rbd.ask("info", snapshot)["protected"] != "true":
                store.rbd.do("snap", "protect", snapshot)


def _check_space(context: OperationContext, store: Store, backups: Sequence[Backup]) -> None:
    """Refuse if Ceph has too little free space for the missing disks.

    Clones are restored as full copies, so even identical hardware may be too small.
    """
    parts = [p for each in backups for p in each.parts if tiers.kind_of(p.source) == tiers.CEPH]
    pools = {each.source.partition("/")[0] for each in parts}
    there = {image for name in pools for image in store.rbd.images(name)}
    needed = sum(min(each.length, each.size) for each in parts if each.source not in there)
    if needed and needed > (free := steps.free_bytes(context)):
        raise PreflightRefused(
            f"the disks need up to {units.decimal(needed)}, and Ceph has {units.decimal(free)}; "
            "add disks, leave VMs out with --skip, or try it with --accept ceph-space"
        )


class RecoverDisks(Kind):
    """The operation that restores all disks from a backup target.

    A failure keeps the disks restored so far and unlocks the target.
    """

    name = "recover-disks"
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target),)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (RestoreDisks(),)


KIND = RecoverDisks()
