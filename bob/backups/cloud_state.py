"""The cloud apart from its disks: the files of `bob backup` and `bob db backup`."""

from __future__ import annotations

import shutil
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import BinaryIO

from bob.backups import steps
from bob.backups.catalog import CLOUD, Backup, Part
from bob.backups.store import Store
from bob.backups.subjects import Subject
from bob.database import carrying
from bob.database.backups import name_of
from bob.database.operations.db_backup import MakeBackup, address, image_of
from bob.database.state import SERVICE
from bob.errors import Temporary
from bob.operations.record import new_id
from bob.operations.step import OperationContext, Phase
from bob.paths import private_folder
from bob.provision.host_report import CLAIM_FILE
from bob.state import backups
from bob.upkeep.backup import content, sealing
from bob.waiting import Deadline

CLUSTER, DATABASE = "cluster", "database"


def cluster_id() -> str:
    """Of the cluster that this host belongs to."""
    return Path(CLAIM_FILE).read_text(encoding="utf-8").split()[1]


def save(context: OperationContext, store: Store, covered: Sequence[Subject]) -> None:
    """Its description lists the subjects whose disks a recovery needs."""
    view = context.view()
    backup = Backup(
        id=new_id(), kind=CLOUD, subject=cluster_id(), name=view.cluster.name, scheduled=True
    )
    parts = [_save_database(context, store, backup)] if SERVICE in view.services else []
    context.say("backing up Consul, Nomad and the secrets")
    with content.private_temporary() as sealed:
        _seal_cluster(context, backup, store.repository.target.key, sealed)
        parts.append(store.save_file(backup, CLUSTER, sealed))
    fields = {"parts": tuple(parts), "read": sum(each.size for each in parts)}
    described = {"target": store.name, "subjects": {each.id: each.name for each in covered}}
    store.commit(backup.model_copy(update=fields), described)


def _save_database(context: OperationContext, store: Store, backup: Backup) -> Part:
    Phase("", "", MakeBackup()).apply(context, Deadline(0, context.clock))
    if not (made := backups.read(context.consul, SERVICE).find(name_of(context.operation.id))):
        raise Temporary("the backup of the database is gone")
    file = private_folder(steps.HOME / DATABASE) / DATABASE
    try:
        where = address(context.records.cluster().nodes, made.node)
        carrying.fetch(context.nomad, image_of(context.consul), made, where, file, context.say)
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
