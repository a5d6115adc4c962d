"""Backs up a Kubernetes cluster's etcd, keys and settings. Its volumes have their own backups."""

from __future__ import annotations

import gzip
import zlib
from dataclasses import asdict
from typing import BinaryIO

from bob.backups import claims
from bob.backups.catalog import K8S, Backup
from bob.backups.repositories import Repositories
from bob.backups.subjects import Subject, Survey
from bob.clients.consul import Consul
from bob.errors import Temporary
from bob.operations.record import new_id
from bob.operations.step import OperationContext
from bob.project_services.k8s import jobs, machines, records
from bob.project_services.k8s.records import Cluster
from bob.project_services.tenant import Tenant
from bob.projects.api import Api
from bob.upkeep.backup import content
from bob.waiting import Deadline, wait_for
from sidecars.k8s.records import SNAPSHOT, job_of

SNAPSHOT_SECONDS = 300.0


def add_to(survey: Survey, consul: Consul) -> None:
    """Add the clusters to the subjects of a run."""
    for each in records.clusters(consul):
        survey.existing.add(each.spec.id)
        if each.state.founded and not each.spec.removing:
            survey.add(Subject(K8S, each.spec.id, each.spec.name, each.spec.project), off=False)


def take(
    context: OperationContext,
    target: Repositories,
    api: Api,
    subject: Subject,
    *,
    scheduled: bool,
    run: float = 0.0,
) -> Backup | None:
    """Back up a cluster; return None if it has been deleted."""
    known = records.clusters(context.consul, subject.project)
    if not (
        cluster := next((e for e in known if e.spec.id == subject.id and not e.spec.removing), None)
    ):
        return None
    backup = Backup(
        id=new_id(),
        kind=K8S,
        subject=subject.id,
        name=subject.name,
        project=subject.project,
        scheduled=scheduled,
        run=run,
    )
    with content.private_temporary() as file:
        _snapshot(context, cluster, file)
        state = records.state(context.consul, subject.id)  # with all workers that the snapshot has
        described = {
            "spec": asdict(cluster.spec),
            "state": {
                each: getattr(state, each) for each in ("secrets", "last_member", "last_worker")
            },
            "volumes": machines.volumes(Tenant(api, subject.project), subject.id),
        }
        with (
            target.writing(backup, file.seek(0, 2), (subject.id,)) as store,
            claims.hold((store.name, "backup", backup.id), context.clock, ""),
        ):
            part = store.save_file(backup, f"etcd-{subject.id}", file)
            whole = backup.model_copy(update={"parts": (part,), "read": part.size})
            target.add(saved := store.commit(whole, described))
    return saved


def _snapshot(context: OperationContext, cluster: Cluster, sink: BinaryIO) -> None:
    nomad, job = context.nomad, job_of(cluster.spec.id, cluster.leader.number)
    if not (running := [each.id for each in nomad.state.allocations(job) if each.running]):
        raise Temporary("its etcd has no leader", cure="See: bob doctor")
    before = nomad.rollouts.file_time(running[0], SNAPSHOT)
    nomad.rollouts.reload(running[0], jobs.TASK)
    wait_for(
        lambda: nomad.rollouts.file_time(running[0], SNAPSHOT) not in ("", before),
        what="the snapshot of etcd",
        deadline=Deadline(SNAPSHOT_SECONDS, context.clock),
        interval=1.0,
    )
    nomad.rollouts.download(running[0], SNAPSHOT, sink)
    sink.seek(0)
    try:
        if not gzip.GzipFile(fileobj=sink, mode="rb").seek(0, 2):  # this verifies its checksum
            raise EOFError
    except (OSError, EOFError, zlib.error):
        raise Temporary("the snapshot of etcd arrived damaged") from None
