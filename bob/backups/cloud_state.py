"""Backs up the cloud's state other than disks: the files of `bob backup` and `bob db backup`."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import BinaryIO

from bob.backups import claims, records, steps, tenancy, usage
from bob.backups.catalog import CLOUD, Backup, Part
from bob.backups.store import Store
from bob.backups.subjects import Subject
from bob.database import carrying
from bob.database.backups import name_of
from bob.database.operations.db_backup import address, image_of
from bob.database.state import SERVICE
from bob.errors import Temporary, UsageError
from bob.operations.kind import submit
from bob.operations.record import ROBOT, ConsulStore, Request, new_id
from bob.operations.step import OperationContext
from bob.operations.watch import failure
from bob.paths import private_folder
from bob.projects.api import Api
from bob.provision.host_report import CLAIM_FILE
from bob.state import backups
from bob.upkeep.backup import content, sealing
from bob.waiting import Deadline, wait_for

CLUSTER, DATABASE = "cluster", "database"
DATABASE_SECONDS = 3600.0
USAGE_WORK = "backup of the usage records"


def cluster_id() -> str:
    """Return the id of the cluster that this host belongs to."""
    return Path(CLAIM_FILE).read_text(encoding="utf-8").split()[1]


def save(
    context: OperationContext,
    store: Store,
    covered: Sequence[Subject],
    *,
    scheduled: bool = True,
    run: float = 0.0,
    repositories: int = 1,
) -> Backup:
    """Back up the cluster. The description lists the subjects whose disks a recovery needs."""
    view = context.view()
    backup = Backup(
        id=new_id(),
        kind=CLOUD,
        subject=cluster_id(),
        name=view.cluster.name,
        scheduled=scheduled,
        run=run,
        repositories=repositories,
    )
    # First, because this fails while Keystone fails over, and a retry would dump everything again.
    projects = tenancy.describe(Api(context), {e.project for e in covered}) if covered else {}
    parts = [_save_database(context, store, backup)] if SERVICE in view.services else []
    parts += _save_usage(context, store, backup)
    context.say("backing up Consul, Nomad and the secrets")
    with content.private_temporary() as sealed:
        _seal_cluster(context, backup, store.repository.target.key, sealed)
        parts.append(store.save_file(backup, CLUSTER, sealed))
    fields = {"parts": tuple(parts), "read": sum(each.size for each in parts)}
    policies = steps.status_of(context).policies
    described = {
        "target": store.name,
        "zone": store.zone,
        "subjects": {each.id: each.name for each in covered},
        "keep": {key: dict(each.keep) for key, each in policies.items()},
        "tenancy": projects,
    }
    return store.commit(backup.model_copy(update=fields), described)


def _save_usage(context: OperationContext, store: Store, backup: Backup) -> list[Part]:
    """Back up the usage records. A monitoring failure is reported, but is not fatal."""
    with content.private_temporary() as file:
        try:
            is_there = usage.dump(context, file)
        except (Temporary, UsageError) as error:
            records.report(context.records, store.name, USAGE_WORK, str(error))
            return []
        records.report(context.records, store.name, USAGE_WORK, "")
        return [store.save_file(backup, usage.PART, file)] if is_there else []


def _new_database_backup(context: OperationContext) -> backups.Backup:
    """Run a database backup and wait for it.

    A separate operation is used so that a long backup run does not block database commands.
    """
    operations = ConsulStore(context.consul, context.leader)
    ident = submit(operations, Request("db-backup", SERVICE), context.view(), ROBOT).operation.id

    def made() -> backups.Backup | None:
        if error := failure(operations.read(ident)[0]):
            raise error
        return backups.read(context.consul, SERVICE).find(name_of(ident))

    limit = Deadline(DATABASE_SECONDS, context.clock)
    return wait_for(made, what="the backup of the database", deadline=limit, interval=2.0)


def _save_database(context: OperationContext, store: Store, backup: Backup) -> Part:
    file = private_folder(steps.HOME / f"{DATABASE}-{store.name}") / DATABASE
    try:
        with claims.hold((DATABASE,), context.clock, "another run backs up the database"):
            made, image = _new_database_backup(context), image_of(context.consul)
            where = address(context.records.cluster().nodes, made.node)
            carrying.fetch(context.nomad, image, made, where, file, context.say)
        with file.open("rb") as source:
            return store.save_file(backup, DATABASE, source)
    finally:
        shutil.rmtree(file.parent)


def _seal_cluster(context: OperationContext, backup: Backup, key: str, sink: BinaryIO) -> None:
    made = datetime.now(UTC).isoformat(timespec="seconds")
    with content.private_temporary() as archive:
        content.pack_as_robot(context, backup.subject, archive)
        archive.seek(0)
        sealing.seal(archive, sink, sealing.Label(backup.name, backup.subject, made), key.encode())
