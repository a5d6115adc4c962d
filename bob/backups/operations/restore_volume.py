"""Restores the `backup` of a volume or an image, or one `disk` of a VM, as a new volume `name`."""

from __future__ import annotations

from bob.backups import decide, luks, records, steps, volumes
from bob.backups.catalog import Backup
from bob.backups.repositories import Repositories
from bob.backups.restoring import ORIGIN, choose_disk, fetch_or_mark, label
from bob.backups.steps import OnTarget, StoreStep
from bob.backups.store import Store
from bob.backups.subjects import volume_image
from bob.clients.openstack import VOLUME, Json
from bob.errors import Permanent, UsageError
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import Api
from bob.state.view import ClusterView
from bob.waiting import Deadline, wait_for


def made(context: OperationContext, api: Api, name: str) -> list[Json]:
    """List the volumes of this name that the operation has created."""
    found = api.listed(VOLUME, "/volumes/detail", "volumes", all_tenants=1, name=name)
    return [each for each in found if each["description"] == label(context)]


def as_volume(
    context: OperationContext, target: Repositories, backup: Backup, name: str, metadata: Json
) -> str:
    """Restore a backup as a new volume, and return its id. Idempotent."""
    params, store = context.request.params, target.first
    with target.reading(backup) as its:
        described = its.description(backup)
        part = (
            choose_disk(backup, described, params["disk"]) if "disk" in params else backup.parts[0]
        )
        known = described["volumes"] if "disk" in params else [described]
        old: Json = next((each for each in known if volume_image(each) == part.source), {})
        if luks.is_bound(old):
            raise Permanent("this backup lacks the key, so it restores only in place")
        image = steps.scratch(context, volumes.staging_pool(context, part.source), backup.id)
        fetch_or_mark(context, backup, lambda: steps.stage(context, its, part, image))
    api = (admin := Api(context)).in_project(params.get("project", backup.project)) or admin
    if not made(context, api, name):
        new = {
            "name": name,
            "description": label(context),
            "size": old["size"] if old.get("encrypted") else -(-part.size // 2**30),
            **volumes.type_for(api, old),
            "metadata": metadata,
        }
        api.ask(VOLUME, "POST", "/volumes", {"volume": new})
    volume = wait_for(
        lambda: [each for each in made(context, api, name) if each["status"] != "creating"],
        what="the new volume",
        deadline=Deadline(600.0, context.clock),
        interval=1.0,
    )[0]
    if volume["status"] != "available":
        raise Permanent(f"the new volume is {volume['status']}: see bob service logs cinder")
    store.rbd.remove(f"{image}-old")
    volumes.replace(context, store, backup, part, image, (old, volume))
    steps.remove_scratch(context)
    return str(volume["id"])


class Restore(StoreStep):
    """Restores to a new volume in the given `project`, the original project, or else admin."""

    name, work = "restore", decide.RESTORE
    title = "Copy the backup into a new volume"

    def use(self, context: OperationContext, store: Store) -> None:
        params, target = context.request.params, steps.repositories(context, store)
        backup = target.find(params["backup"])
        metadata = {ORIGIN: backup.subject} if "project" in params else {}
        as_volume(context, target, backup, params["name"], metadata)
        records.report(context.records, store.name, self.work, "")

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        super().undo(context, deadline)
        steps.remove_scratch(context)
        for each in made(context, api := Api(context), context.request.params["name"]):
            api.delete(VOLUME, f"/volumes/{each['id']}")


class RestoreVolume(OnTarget):
    """The operation that restores a backup as a new volume."""

    name = "restore-volume"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (steps.RESTORES + request.params.get("subject", request.params["backup"]),)

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        if "cinder" not in view.services:
            raise UsageError("this cloud has no volumes", cure="They need Ceph: bob deploy ceph")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Restore(),)


KIND = RestoreVolume()
