"""The steps of a VM's restore. Its disks are replaced only once their copies are complete.

Notes: `backup`, the VM's `description` in it, and the `vm` that gets the disks.
"""

from __future__ import annotations

from collections.abc import Callable
from http import HTTPStatus

from bob.backups import decide, new_vm, pruning, records, steps, subjects
from bob.backups.catalog import Backup, Part
from bob.backups.restic import Damaged
from bob.backups.steps import StoreStep
from bob.backups.store import Store
from bob.backups.subjects import HOST, MISSING, TASK, volume_image
from bob.backups.taking import GUEST
from bob.errors import Permanent
from bob.operations.once import Once, note, recall, run_task
from bob.operations.step import OperationContext
from bob.projects.api import COMPUTE, Api, Json
from bob.waiting import Deadline, wait_for
from computeha.evacuation.nova import host_name

ACTIVE, STOPPED = "ACTIVE", "SHUTOFF"
TASK_SECONDS = 120.0


def label(context: OperationContext) -> str:
    """Marks what this operation creates in OpenStack."""
    return f"{steps.SCRATCH}{context.operation.id}"


def data_disks(backup: Backup, description: Json) -> list[Part]:
    """Without the config drive, a rescue system, and a CD."""
    volumes = {volume_image(each) for each in new_vm.volumes_of(description)}
    return [
        each for each in backup.parts
        if each.source in volumes
        or (each.source.startswith("vms/") and not each.source.endswith((".config", ".rescue")))
    ]  # fmt: skip


def staged(context: OperationContext) -> dict[Part, str]:
    """The temporary image of each disk."""
    backup = Backup.model_validate(recall(context, "backup"))
    disks = enumerate(data_disks(backup, recall(context, "description")))
    return {p: steps.scratch(context, p.source.partition("/")[0], f"{n:03}") for n, p in disks}


def server_of(context: OperationContext, api: Api) -> Json:
    """The VM that gets the disks; empty if it has been deleted."""
    found = api.ask(COMPUTE, "GET", f"/servers/{recall(context, 'vm')}", accept=MISSING)
    return dict(found.get("server", {}))


def _act(api: Api, server: Json, action: str, body: object = None) -> None:
    path = f"/servers/{server['id']}/action"
    api.ask(COMPUTE, "POST", path, {action: body}, accept=(HTTPStatus.CONFLICT,))


def _reach(context: OperationContext, api: Api, status: str, deadline: Deadline) -> None:
    tries = 0

    def reached() -> bool:
        nonlocal tries
        if not (server := server_of(context, api)):
            return True
        if not server[TASK] and server["status"] != status:
            if (tries := tries + 1) > 3:
                raise Permanent(f"{server['name']} stays {server['status']}: see bob vm show")
            _act(api, server, "os-start" if status == ACTIVE else "os-stop")
            if status == STOPPED and label(context) in server["tags"]:
                # Its empty disks ignore the power button, for which Nova would wait a minute.
                host = host_name(server[HOST])
                run_task(context, host, GUEST, TASK_SECONDS, action="off", vm=server["id"])
            return False
        return not server[TASK]

    wait_for(reached, what=f"the status {status}", deadline=deadline, interval=1.0)


def check_fit(server: Json, description: Json) -> None:
    """Raise `Permanent` unless the backup can replace this VM's disks."""
    attached = {each["id"] for each in server[subjects.ATTACHED]}
    needed = [v for v in new_vm.volumes_of(description) if v not in subjects.excluded(description)]
    if any(each["id"] not in attached for each in needed):
        problem = "no longer has all the volumes of the backup"
    elif server["status"] not in (ACTIVE, STOPPED, "ERROR"):
        problem = f"has the status {server['status']}"
    elif server["locked"] and not str(server["locked_reason"]).startswith(steps.SCRATCH):
        problem = "is locked"
    else:
        return
    raise Permanent(f"{server['name']} {problem}; restore a copy with --as NAME")


def fetch_or_mark(context: OperationContext, backup: Backup, fetch: Callable[[], None]) -> None:
    """Call `fetch`. A transfer that breaks off looks like damage, so it gets a second try."""
    try:
        fetch()
    except Damaged as first:
        context.say(f"trying again: {first}")
        try:
            fetch()
        except Damaged:
            steps.mark_damaged(context, [backup.id])
            raise


class Fetch(StoreStep):
    """Parameter: `backup`. With `in_place`, its VM still exists and gets the disks."""

    name, work = "fetch", decide.RESTORE
    title = "Copy the disks from the backup into Ceph"

    def chosen(self, context: OperationContext, store: Store) -> Backup:
        """The backup to restore."""
        return store.catalog.find(context.request.params["backup"])

    def use(self, context: OperationContext, store: Store) -> None:
        pruning.await_end(context)
        backup = self.chosen(context, store)
        fetch_or_mark(context, backup, lambda: self._fetch(context, store, backup))

    def _fetch(self, context: OperationContext, store: Store, backup: Backup) -> None:
        note(context, "backup", backup.model_dump())
        note(context, "description", description := store.description(backup))
        if context.request.params.get("in_place"):
            note(context, "vm", backup.subject)
            if server := server_of(context, Api(context)):
                check_fit(server, description)
        elif any(each["encrypted"] for each in description["volumes"]):
            raise Permanent(f"{backup.name} has an encrypted volume: it restores only in place")
        for part, image in staged(context).items():
            steps.stage(context, store, part, image)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        super().undo(context, deadline)
        steps.remove_scratch(context)


class Create(Once):
    """Parameters: `name` and `successor`. Without a name it is a drill's, in the project admin."""

    name = "create"
    title = "Create the VM"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        params, description = context.request.params, recall(context, "description")
        name, api = params.get("name"), Api(context)
        request = new_vm.Request(
            label(context), name or "bob-drill", bool(params.get("successor")), isolated=not name
        )
        owner = api.in_project(description["server"]["tenant_id"]) if name else api
        if not owner:
            context.say("its project is gone: it goes to the project admin, without a network")
            description["ports"] = []
        note(context, "vm", new_vm.create(owner or api, request, description, deadline)["id"])

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        new_vm.remove(Api(context), label(context), deadline)


class Stop(Once):
    """The lock keeps its owner from starting it with half of its disks replaced."""

    name = "stop"
    title = "Stop and lock the VM"
    timeout = 600.0

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not (server := server_of(context, api := Api(context))):
            raise Permanent("the VM has been deleted; run the restore again")
        if context.request.params.get("in_place"):
            check_fit(server, recall(context, "description"))
        if recall(context, "ran") is None:
            note(context, "ran", server["status"] != STOPPED)
        _act(api, server, "lock", {"locked_reason": label(context)})
        _reach(context, api, STOPPED, deadline)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if context.request.params.get("in_place") and recall(context, "ran") is not None:
            Start().run(context, deadline)


class Swap(Once):
    """For a new VM, which a failure deletes."""

    name = "swap"
    title = "Replace its disks"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        _reach(context, api := Api(context), STOPPED, deadline)
        if not (server := server_of(context, api)):
            return
        old, rbd = recall(context, "description"), steps.rbd_of(context)
        now, volumes = subjects.describe_vm(api, server), {}
        if not context.request.params.get("in_place"):
            subjects.disks_of(now, rbd.images("vms"))
            pairs = zip(new_vm.volumes_of(old), now["volumes"], strict=True)
            volumes = {volume_image(before): volume_image(after) for before, after in pairs}
        for part, image in staged(context).items():
            own = part.source.replace(old["server"]["id"], server["id"])
            rbd.replace(volumes.get(part.source, own), image)


class SwapInPlace(Swap):
    """After a failure the VM stays locked until `bob op retry`."""

    final = True


class Start(Once):
    """A VM that was stopped before stays so."""

    name = "start"
    title = "Start the VM"
    timeout = 600.0

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if server := server_of(context, api := Api(context)):
            _act(api, server, "unlock")
            if recall(context, "ran"):
                _reach(context, api, ACTIVE, deadline)


class Finish(Once):
    """The VM is in use, so no failure may delete it now."""

    name = "finish"
    title = "Delete the replaced disks"
    final = True

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        steps.remove_scratch(context)
        new_vm.keep(Api(context), label(context), recall(context, "description"))
        records.report(context.records, context.target, decide.RESTORE, "")
