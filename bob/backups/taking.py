"""Backs up one VM, volume or image."""

from __future__ import annotations

from bob.backups import catalog, records, subjects
from bob.backups.catalog import Backup, Part
from bob.backups.rbd import snapshot_name
from bob.backups.restic import Locked, TargetFault
from bob.backups.store import Store
from bob.backups.subjects import HOST, TASK, Subject
from bob.errors import BobError
from bob.operations.once import INTERRUPTIONS, run_task
from bob.operations.record import new_id
from bob.operations.step import OperationContext
from bob.projects.api import Api, Json
from bob.waiting import Deadline, wait_for
from computeha.evacuation.nova import host_name

GUEST = "guest"  # task of agents
BUSY_SECONDS, SNAPSHOT_SECONDS = 120.0, 300.0


def take(
    context: OperationContext, store: Store, api: Api, subject: Subject,
    *, scheduled: bool, run: float = 0.0,
) -> Backup | None:  # fmt: skip
    """None if the subject has been deleted."""
    try:
        try:
            return _take(context, store, api, subject, scheduled, run)
        except Locked:
            store.repository.unlock()
            return _take(context, store, api, subject, scheduled, run)
    except (*INTERRUPTIONS, TargetFault):
        raise
    except BobError:
        if subjects.fetch(api, subject):
            raise
        return None


def _take(
    context: OperationContext, store: Store, api: Api, subject: Subject, scheduled: bool, run: float
) -> Backup | None:
    if not (found := _at_rest(context, api, subject)):
        return None
    ident, frozen, drill, excluded = new_id(), False, True, list[Part]()
    name = snapshot_name(store.name, ident)
    if subject.kind == catalog.VM:
        found = subjects.describe_vm(api, found)
        drill = not subjects.opts_out(found["server"]["metadata"], subjects.DRILL)
        excluded = [
            Part(source=subjects.volume_image(each), version="", size=each["size"] * 2**30)
            for each in subjects.excluded(found)
        ]
        images = subjects.disks_of(found, store.rbd.images("vms"))
        frozen = _snapshot_vm(context, store, found["server"], [f"{i}@{name}" for i in images])
    elif subject.kind == catalog.VOLUME:
        images = [subjects.volume_image(found)]
        store.rbd.do("snap", "create", f"{images[0]}@{name}")
    else:
        images = [f"images/{subject.id}"]
    backup = Backup(
        id=ident, kind=subject.kind, subject=subject.id, name=subject.name,
        project=subject.project, scheduled=scheduled, frozen=frozen, run=run, drill=drill,
        excluded=tuple(excluded),
    )  # fmt: skip
    backup = store.save(backup, images, found)
    records.publish(context.records, store.name, subject.id, store.catalog.history[subject.id])
    return backup


def _at_rest(context: OperationContext, api: Api, subject: Subject) -> Json:
    """Nova may be replacing a VM's disk, or freezing it for a snapshot of its own."""

    def idle() -> list[Json]:
        return [] if (found := subjects.fetch(api, subject)).get(TASK) else [found]

    limit = Deadline(BUSY_SECONDS, context.clock)
    return wait_for(idle, what="the end of its task in Nova", deadline=limit, interval=3.0)[0]


def _snapshot_vm(
    context: OperationContext, store: Store, server: Json, snapshots: list[str]
) -> bool:
    """Whether its file systems were frozen."""
    host = host_name(server[HOST])
    if server["status"] in ("ACTIVE", "VERIFY_RESIZE", "RESCUE") and context.view().alive(host):
        args = {"action": "snapshot", "vm": server["id"], "snapshots": snapshots}
        return bool(run_task(context, host, GUEST, SNAPSHOT_SECONDS, **args)["frozen"])
    for each in snapshots:
        store.rbd.do("snap", "create", each)
    return False
