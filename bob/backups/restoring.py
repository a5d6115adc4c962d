"""The steps of a VM restore. Disks are replaced only after their copies are complete.

The steps share these notes: `backup`, the VM's `description` from the backup, the destination `vm`,
and the `host` that holds the copies of local disks.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from http import HTTPStatus

from bob.backups import decide, local, luks, new_vm, records, steps, subjects, volumes
from bob.backups.catalog import Backup, Part
from bob.backups.restic import Damaged
from bob.backups.steps import StoreStep
from bob.backups.store import Store
from bob.backups.subjects import DOMAIN, HOST, MISSING, ROOT_DEVICE, TASK, volume_image
from bob.backups.taking import GUEST
from bob.clients.openstack import COMPUTE, Json
from bob.errors import Permanent, UsageError
from bob.operations.once import Once, note, recall, run_task
from bob.operations.step import OperationContext
from bob.projects.api import Api
from bob.storage import tiers
from bob.waiting import Deadline, wait_for
from computeha.evacuation.nova import host_name

ACTIVE, STOPPED = "ACTIVE", "SHUTOFF"
TASK_SECONDS = 120.0
ORIGIN = "imported_from"  # metadata key: the resource's id in the source cloud


def label(context: OperationContext) -> str:
    """Return the label for the OpenStack resources that this operation creates."""
    return f"{steps.SCRATCH}{context.operation.id}"


def data_disks(backup: Backup, description: Json) -> list[Part]:
    """Return a backup's disks, excluding the config drive, rescue disk and CD."""
    images = {volume_image(each) for each in new_vm.volumes_of(description)}
    return [
        each
        for each in backup.parts
        if each.source in images
        or (each.source.startswith("vms/") and not each.source.endswith((".config", ".rescue")))
    ]


def choose_disk(backup: Backup, description: Json, word: str) -> Part:
    """Find a disk by its device, like vdb, or by its volume's name or id. Raises `UsageError`."""
    server, names = description["server"], dict[str, list[str]]()
    for each in data_disks(backup, description):
        own = each.source.removeprefix(subjects.root_image(server))
        names[each.source] = [own[1:]] if own else [server.get(ROOT_DEVICE) or "root", "root"]
    for each in description["volumes"]:
        if volume_image(each) in names:
            names[volume_image(each)] = [each["device"], each["name"], each["id"]]
    found = [p for p in backup.parts if {word, f"/dev/{word}"} & {*names.get(p.source, ())}]
    if len(found) != 1:
        known = ", ".join(each[0].removeprefix("/dev/") for each in names.values())
        raise UsageError(
            f"--disk {word!r} does not name one disk of this backup, which has {known}"
        )
    return found[0]


def staged(context: OperationContext) -> dict[Part, str]:
    """Map each disk to restore to the name of its temporary image."""
    backup, old = Backup.model_validate(recall(context, "backup")), recall(context, "description")
    word = context.request.params.get("disk")
    disks = enumerate([choose_disk(backup, old, word)] if word else data_disks(backup, old))
    pools = {p.source: p.source.partition("/")[0] for p in backup.parts} | (
        recall(context, "pools") or {}
    )
    return {p: steps.scratch(context, pools[p.source], f"{n:03}") for n, p in disks}


def _pairs(context: OperationContext, server: Json) -> dict[str, tuple[Json, Json]]:
    """Map the image of each volume in the backup to that volume, and to the one that it goes to."""
    if not (old := new_vm.volumes_of(recall(context, "description"))):
        return {}
    now = subjects.describe_vm(Api(context), server)["volumes"]
    if context.request.params.get("in_place"):
        return {volume_image(a): (a, b) for a in old for b in now if a["id"] == b["id"]}
    return {volume_image(a): (a, b) for a, b in zip(old, now, strict=True)}


def _choose_pools(context: OperationContext, server: Json) -> None:
    """Note where the copy of each volume goes. `server` is the VM of a restore in place."""
    pairs, pools = _pairs(context, server) if server else {}, {}
    for source in (each.source for each in staged(context) if not each.source.startswith("vms/")):
        if source in pairs:
            luks.check(*pairs[source])
        image = volume_image(pairs[source][1]) if source in pairs else source
        is_read = "files" in context.request.params
        pools[source] = tiers.DEFAULT_POOL if is_read else volumes.staging_pool(context, image)
    note(context, "pools", pools)


def is_local(context: OperationContext, server: Json) -> bool:
    """Return whether a VM's non-volume disks are files on its host."""
    images = steps.rbd_of(context).images("vms") if steps.has_ceph(context) else []
    return subjects.is_local(server, images)


def stage_on(context: OperationContext, store: Store, host: str, disks: Mapping[Part, str]) -> None:
    """Restore disks as files on a host."""
    note(context, "host", host)
    for part, image in disks.items():
        local.stage(context, store, part, host, image.partition("/")[2])


def _own(disks: Mapping[Part, str]) -> dict[Part, str]:
    """Return the disks that are not volumes."""
    return {part: image for part, image in disks.items() if image.startswith("vms/")}


def remove_copies(context: OperationContext) -> None:
    """Delete this operation's temporary disks, in Ceph and on a host."""
    steps.remove_scratch(context)
    if host := recall(context, "host"):
        local.discard(context, host, label(context))


def server_of(context: OperationContext, api: Api) -> Json:
    """Return the destination VM, or an empty dict if it has been deleted."""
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
                # A VM with empty disks ignores the power button, and Nova would wait a minute.
                host = host_name(server[HOST])
                run_task(context, host, GUEST, TASK_SECONDS, action="off", vm=server["id"])
            return False
        return not server[TASK]

    wait_for(reached, what=f"the status {status}", deadline=deadline, interval=1.0)


def check_fit(server: Json, description: Json, only: Collection[Part] = ()) -> None:
    """Raise `Permanent` unless the backup can replace this VM's disks, or `only` some of them."""
    attached = {each["id"] for each in server[subjects.ATTACHED]}
    needed = [v for v in new_vm.volumes_of(description) if v not in subjects.excluded(description)]
    needed = [v for v in needed if not only or volume_image(v) in (p.source for p in only)]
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
    """Call `fetch`, and mark the backup as damaged if it raises `Damaged` twice.

    The retry is needed because an interrupted transfer looks like damage.
    """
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
    """Copies the disks of `backup` into temporary images or files.

    With `in_place`, the VM still exists and receives all disks or one `disk`. An imported VM takes
    its `project` and `ports` from the parameters. A new VM's local disks are deferred until it has
    a host.
    """

    name, work = "fetch", decide.RESTORE
    title = "Copy the disks from the backup"

    def chosen(self, context: OperationContext, store: Store) -> Backup:
        """Return the backup to restore."""
        params = context.request.params
        return steps.repositories(context, store).find(params["backup"], params.get("subject", ""))

    def use(self, context: OperationContext, store: Store) -> None:
        backup = self.chosen(context, store)
        with steps.repositories(context, store).reading(backup) as its:
            fetch_or_mark(context, backup, lambda: self._fetch(context, its, backup))

    def _fetch(self, context: OperationContext, store: Store, backup: Backup) -> None:
        params, description = context.request.params, store.description(backup)
        if "project" in params:
            description["ports"], server = params["ports"], description["server"]
            server["tenant_id"], server["metadata"][ORIGIN] = params["project"], backup.subject
            if server["status"] == STOPPED:
                note(context, "ran", False)
        note(context, "backup", backup.model_dump())
        note(context, "description", description)
        files, host, server = dict[Part, str](), params.get("files", ""), {}
        if params.get("in_place"):
            note(context, "vm", backup.subject)
            if server := server_of(context, Api(context)):
                check_fit(server, description, staged(context))
        elif any(map(luks.is_bound, description["volumes"])):
            raise Permanent(f"{backup.name} has an encrypted volume: it restores only in place")
        _choose_pools(context, server)
        disks = staged(context)
        if server:
            files, host = _own(disks) if is_local(context, server) else {}, host_name(server[HOST])
        if not steps.has_ceph(context):
            files = {p: image for p, image in disks.items() if tiers.kind_of(image) != tiers.NFS}
        for part in (each for each in disks if each not in files):
            steps.stage(context, store, part, disks[part])
        if files and host:
            stage_on(context, store, host, files)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        super().undo(context, deadline)
        remove_copies(context)


class Create(Once):
    """Creates the VM. Parameters: `name` and `successor`.

    Without a name, it creates a drill VM in the admin project.
    """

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
    """Stops the VM, and locks it so its owner cannot start it with half its disks replaced."""

    name = "stop"
    title = "Stop and lock the VM"
    timeout = 600.0

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not (server := server_of(context, api := Api(context))):
            raise Permanent("the VM has been deleted; run the restore again")
        if context.request.params.get("in_place"):
            check_fit(server, recall(context, "description"), staged(context))
        if recall(context, "ran") is None:
            note(context, "ran", server["status"] != STOPPED)
        _act(api, server, "lock", {"locked_reason": label(context)})
        _reach(context, api, STOPPED, deadline)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if context.request.params.get("in_place") and recall(context, "ran") is not None:
            Start().run(context, deadline)


class Swap(StoreStep):
    """Replaces the disks of a new VM. On failure, rollback deletes the VM."""

    name = "swap"
    title = "Replace its disks"

    def use(self, context: OperationContext, store: Store) -> None:
        _reach(context, api := Api(context), STOPPED, Deadline(self.timeout, context.clock))
        if not (server := server_of(context, api)):
            return
        params, old, disks = context.request.params, recall(context, "description"), staged(context)
        if recall(context, "local") is None:  # check only once: a Ceph swap renames the root disk
            note(context, "local", is_local(context, server))
        files, pairs = _own(disks) if recall(context, "local") else {}, _pairs(context, server)
        backup = Backup.model_validate(recall(context, "backup"))
        if files:
            self._swap_files(context, store, server, files)
        for part in (each for each in disks if each not in files):
            if pair := pairs.get(part.source):
                volumes.replace(context, store, backup, part, disks[part], pair)
            else:
                store.rbd.replace(
                    part.source.replace(old["server"]["id"], server["id"]), disks[part]
                )
        if not params.get("disk"):
            restore_firmware(context, server, old)

    def _swap_files(
        self, context: OperationContext, store: Store, server: Json, files: Mapping[Part, str]
    ) -> None:
        """Replace the VM's local disks, reusing copies already staged on its host."""
        backup, host = Backup.model_validate(recall(context, "backup")), host_name(server[HOST])
        if (before := recall(context, "host")) and before != host:
            local.discard(context, before, label(context))
        with steps.repositories(context, store).reading(backup) as its:
            fetch_or_mark(context, backup, lambda: stage_on(context, its, host, files))
        for part, image in files.items():
            local.swap(context, part, host, server["id"], image.partition("/")[2])


def restore_firmware(context: OperationContext, server: Json, description: Json) -> None:
    """Restore a stopped VM's UEFI variables and TPM state.

    TPM state is skipped for a new VM, since only the original VM's key decrypts it.
    """
    saved = description.get("firmware", {})
    if server["id"] != description["server"]["id"]:
        saved = {kind: data for kind, data in saved.items() if not kind.startswith("tpm")}
    if saved:
        args = {
            "action": "restore",
            "vm": server["id"],
            "domain": server[DOMAIN],
            "firmware": saved,
        }
        steps.on_host(context, host_name(server[HOST]), GUEST, TASK_SECONDS, **args)


class SwapInPlace(Swap):
    """Replaces an existing VM's disks. On failure the VM stays locked until `bob op retry`."""

    final = True


class Start(Once):
    """Unlocks the VM and starts it, unless it was stopped before."""

    name = "start"
    title = "Start the VM"
    timeout = 600.0

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if server := server_of(context, api := Api(context)):
            _act(api, server, "unlock")
            has_tpm = subjects.has_tpm(recall(context, "description"))
            if has_tpm and server["user_id"] != api.user_id():
                context.say("it has a TPM, so only its creator can start it")
            elif recall(context, "ran"):
                _reach(context, api, ACTIVE, deadline)


class Finish(Once):
    """Cleans up after the restore. Never rolls back, because the VM is now in use."""

    name = "finish"
    title = "Delete the replaced disks"
    final = True

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        remove_copies(context)
        new_vm.keep(Api(context), label(context), recall(context, "description"))
        records.report(context.records, context.target, decide.RESTORE, "")
