"""Backs up one VM, volume or image."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial

from bob.backups import catalog, claims, local, luks, steps, subjects
from bob.backups.catalog import Backup, Part, stream_name
from bob.backups.processes import Command
from bob.backups.rbd import snapshot_name
from bob.backups.repositories import Repositories
from bob.backups.restic import Locked, TargetFault
from bob.backups.store import Export, Store
from bob.backups.subjects import DOMAIN, HOST, TASK, Subject
from bob.clients.openstack import Json
from bob.errors import BobError, Permanent
from bob.operations.once import INTERRUPTIONS
from bob.operations.record import new_id
from bob.operations.step import OperationContext
from bob.projects.api import Api
from bob.storage import tiers
from bob.waiting import Deadline, wait_for
from computeha.evacuation.nova import host_name

GUEST = "guest"  # an agent task
BUSY_SECONDS, SNAPSHOT_SECONDS = 120.0, 300.0
RUNNING = ("ACTIVE", "VERIFY_RESIZE", "RESCUE")


def alone(context: OperationContext, subject: str, seconds: float) -> AbstractContextManager[None]:
    """Lock a subject against concurrent backups to this target, waiting up to `seconds`."""
    busy = "its previous backup is still running"
    return claims.hold((context.target, "subject", subject), context.clock, busy, seconds)


def begun(target: str) -> Callable[[str], bool]:
    """Return a predicate that matches the ids of running and future backups."""
    since, running = new_id(), claims.held(target, "backup")
    return lambda ident: ident in running or ident >= since


def take(
    context: OperationContext,
    store: Store | Repositories,
    api: Api,
    subject: Subject,
    *,
    scheduled: bool,
    run: float = 0.0,
) -> Backup | None:
    """Back up a subject; return None if it has been deleted."""
    target = steps.repositories(context, store) if isinstance(store, Store) else store
    try:
        if not (found := _at_rest(context, api, subject)):
            return None
        backup = Backup(
            id=new_id(),
            kind=subject.kind,
            subject=subject.id,
            name=subject.name,
            project=subject.project,
            scheduled=scheduled,
            run=run,
        )
        found = subjects.describe_vm(api, found) if subject.kind == catalog.VM else found
        luks.add_passphrases(
            api,
            {catalog.VM: found.get("volumes", []), catalog.VOLUME: [found]}.get(subject.kind, []),
        )
        return _take(context, target, backup, found)
    except (*INTERRUPTIONS, TargetFault):
        raise
    except BobError:
        if subjects.fetch(api, subject):
            raise
        return None


def _take(context: OperationContext, target: Repositories, backup: Backup, found: Json) -> Backup:
    is_local = False
    if backup.kind == catalog.VM:
        known = target.first.rbd.images("vms") if steps.has_ceph(context) else []
        images, size = subjects.disks_of(found, known), subjects.provisioned(found)
        is_local = subjects.is_local(found["server"], known)
    elif backup.kind == catalog.VOLUME:
        images, size = [subjects.volume_image(found)], found["size"] * 2**30
    else:
        images, size = [f"images/{backup.subject}"], found["size"]
    if any(tiers.kind_of(each) == tiers.ARRAY for each in images):
        raise Permanent("it boots from an array, whose volumes Bob does not back up")
    with target.writing(backup, size, (backup.subject, *map(stream_name, images))) as store:
        save = partial(_save, context, target, store, backup, found, images, is_local=is_local)
        try:
            return save()
        except Locked:
            store.repository.unlock()
            return save()


def _save(
    context: OperationContext,
    target: Repositories,
    store: Store,
    backup: Backup,
    found: Json,
    images: list[str],
    *,
    is_local: bool,
) -> Backup:
    backup = backup.model_copy(update={"id": new_id()})
    files = [each for each in images if tiers.kind_of(each) == tiers.NFS]
    images = [each for each in images if each not in files]
    snapshots = [f"{each}@{snapshot_name(store.name, backup.id)}" for each in images]
    with ExitStack() as stack:
        stack.enter_context(claims.hold((store.name, "backup", backup.id), context.clock, ""))
        exports: Mapping[str, Export] = {}
        if backup.kind == catalog.VM:
            held = _snapshot_vm(
                context, store, found["server"], snapshots, files, is_local=is_local
            )
            frozen, exports = stack.enter_context(held)
            backup = backup.model_copy(update={"frozen": frozen, **_settings(found)})
            found = found | _firmware(context, found)
        elif files:
            exports = {each: partial(_at_rest_on_nas, store, each) for each in files}
        elif backup.kind == catalog.VOLUME:
            store.rbd.do("snap", "create", snapshots[0])
        target.add(backup := store.save(backup, images, found, exports))
    return backup


@contextmanager
def _at_rest_on_nas(store: Store, image: str) -> Iterator[tuple[Command, int]]:
    yield store.rbd.command("export-diff", image, "-"), store.rbd.ask("info", image)["size"]


def _settings(description: Json) -> Json:
    excluded = (
        Part(source=subjects.volume_image(each), version="", size=each["size"] * 2**30)
        for each in subjects.excluded(description)
    )
    drill = not subjects.opts_out(description["server"]["metadata"], subjects.DRILL)
    return {"drill": drill, "excluded": tuple(excluded)}


def _firmware(context: OperationContext, description: Json) -> Json:
    server, host = description["server"], host_name(description["server"][HOST])
    if not (subjects.has_firmware(description) and context.view().alive(host)):
        return {}
    args = {"action": "firmware", "vm": server["id"], "domain": server[DOMAIN]}
    return steps.on_host(context, host, GUEST, SNAPSHOT_SECONDS, **args)


def _at_rest(context: OperationContext, api: Api, subject: Subject) -> Json:
    """Wait until the subject has no Nova task, and return its document.

    Nova may be replacing a VM's disk, or freezing it for a snapshot of its own.
    """

    def idle() -> list[Json]:
        return [] if (found := subjects.fetch(api, subject)).get(TASK) else [found]

    limit = Deadline(BUSY_SECONDS, context.clock)
    return wait_for(idle, what="the end of its task in Nova", deadline=limit, interval=3.0)[0]


@contextmanager
def _snapshot_vm(
    context: OperationContext,
    store: Store,
    server: Json,
    snapshots: list[str],
    files: list[str],
    *,
    is_local: bool,
) -> Iterator[tuple[bool, Mapping[str, Export]]]:
    """Snapshot a VM; yield whether its file systems were frozen, and the exports of its files.

    `files` are its volumes on a NAS.
    """
    host, vm = host_name(server[HOST]), server["id"]
    is_up, args = context.view().alive(host), {"snapshots": snapshots, "local": is_local}
    resting = {each: partial(_at_rest_on_nas, store, each) for each in files}
    sources = {each.partition("/")[2]: each for each in files}
    args |= {"files": [*sources]} if files else {}
    if is_local and not is_up:
        raise Permanent(f"its disk is on {host}, which is down")
    if not (is_local or (is_up and server["status"] in RUNNING)):
        for each in snapshots:
            store.rbd.do("snap", "create", each)
        yield False, resting
        return
    with ExitStack() as stack:
        if is_local or files:  # a VM has only one backup job, across all targets
            stack.enter_context(claims.hold(("job", vm), context.clock, "another backup reads it"))
            stack.callback(local.release, context, host, vm)
        told = steps.on_host(
            context, host, GUEST, SNAPSHOT_SECONDS, action="snapshot", vm=vm, **args
        )
        if (is_local or files) and not told.get("local"):
            raise Permanent(f"{host} has an older Bob, which cannot read local disks: bob upgrade")
        export = partial(local.exported, context, host, vm, running=told.get("running", True))
        held = {sources.get(e, f"vms/{vm}_{e}"): partial(export, e) for e in told.get("local", ())}
        yield told["frozen"], held
