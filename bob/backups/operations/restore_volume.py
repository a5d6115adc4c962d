"""Restores the `backup` of a volume or an image as a new volume `name`."""

from __future__ import annotations

from bob.backups import decide, pruning, records, steps
from bob.backups.restoring import fetch_or_mark, label
from bob.backups.steps import OnTarget, StoreStep
from bob.backups.store import Store
from bob.backups.subjects import volume_image
from bob.errors import Permanent
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import VOLUME, Api, Json
from bob.state.view import ClusterView
from bob.waiting import Deadline, wait_for


def _made(context: OperationContext, api: Api) -> list[Json]:
    name = context.request.params["name"]
    found = api.listed(VOLUME, "/volumes/detail", "volumes", all_tenants=1, name=name)
    return [each for each in found if each["description"] == label(context)]


class Restore(StoreStep):
    """In its old project, or else in admin."""

    name, work = "restore", decide.RESTORE
    title = "Copy the backup into a new volume"

    def use(self, context: OperationContext, store: Store) -> None:
        pruning.await_end(context)
        backup, admin = store.catalog.find(context.request.params["backup"]), Api(context)
        if store.description(backup).get("encrypted"):
            raise Permanent("an encrypted volume cannot be restored as a new one")
        (part,), image = backup.parts, steps.scratch(context, "volumes", 0)
        api = admin.in_project(backup.project) or admin
        fetch_or_mark(context, backup, lambda: steps.stage(context, store, part, image))
        if not _made(context, api):
            new = {"name": context.request.params["name"], "description": label(context)}
            api.ask(VOLUME, "POST", "/volumes", {"volume": new | {"size": -(-part.size // 2**30)}})
        volume = wait_for(
            lambda: [each for each in _made(context, api) if each["status"] != "creating"],
            what="the new volume", deadline=Deadline(600.0, context.clock), interval=1.0,
        )[0]  # fmt: skip
        if volume["status"] != "available":
            raise Permanent(f"the new volume is {volume['status']}: see bob service logs cinder")
        store.rbd.remove(f"{image}-old")
        store.rbd.replace(volume_image(volume), image)
        steps.remove_scratch(context)
        records.report(context.records, store.name, self.work, "")

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        super().undo(context, deadline)
        steps.remove_scratch(context)
        for each in _made(context, api := Api(context)):
            api.delete(VOLUME, f"/volumes/{each['id']}")


class RestoreVolume(OnTarget):
    """See the module."""

    name = "restore-volume"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (steps.RESTORES + request.params["backup"],)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Restore(),)


KIND = RestoreVolume()
