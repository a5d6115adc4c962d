"""Restores the `backup` of a Kubernetes cluster that was deleted, or has lost etcd's quorum."""

from __future__ import annotations

import tempfile
import uuid
from dataclasses import replace
from pathlib import Path

from ulid import ULID

from bob.backups import decide, steps
from bob.backups.catalog import Backup
from bob.backups.operations.restore_volume import as_volume, made
from bob.backups.records import report
from bob.backups.repositories import Repositories
from bob.backups.restoring import fetch_or_mark
from bob.backups.steps import OnTarget, StoreStep
from bob.backups.store import Store
from bob.backups.subjects import is_readable, opts_out
from bob.clients.connection import Stream
from bob.clients.openstack import IMAGE, VOLUME, Json
from bob.errors import Permanent, UsageError
from bob.keys import K8S_CLUSTERS, K8S_STATES
from bob.machine.programs import run
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.project_services.k8s import fitting, machines, records, rules
from bob.project_services.k8s.records import Cluster, Spec, State
from bob.project_services.tenant import Tenant
from bob.projects.api import Api
from bob.state.view import ClusterView
from bob.waiting import Deadline
from sidecars.k8s import records as names

SKIPPED = 100  # numbers of members since the backup, whose data may not be erased yet


def _image(context: OperationContext) -> str:
    """Return the id under which the snapshot waits in Glance."""
    return str(uuid.UUID(bytes=ULID.from_str(context.operation.id).bytes))


def _unfinished(context: OperationContext) -> str:
    """Name a volume that does not have its data yet."""
    return f"restoring-{context.operation.id}"


def _cluster(context: OperationContext) -> Cluster | None:
    found = records.clusters(context.consul)
    return next((e for e in found if e.spec.id == context.request.params["subject"]), None)


class Restore(StoreStep):
    """Restores the missing volumes, stages etcd's snapshot, and hands the cluster to the robot."""

    name, work = "restore", decide.RESTORE
    title = "Restore the missing volumes and etcd's snapshot"

    def use(self, context: OperationContext, store: Store) -> None:
        target, known = steps.repositories(context, store), _cluster(context)
        if known and known.spec.snapshot == _image(context):
            return
        with target.reading(backup := target.find(context.request.params["backup"])) as its:
            described = its.description(backup)
        if not (api := Api(context).in_project(backup.project)):
            raise Permanent(
                "its project has been deleted; bob backups restore restores its volumes"
            )
        tenant, saved = Tenant(api, backup.project), State(**described["state"])
        spec = _checked(context, tenant, Spec.of(described["spec"]))
        lost = _restore_volumes(context, target, tenant, backup, described["volumes"])
        _stage(context, target, api, backup, saved.secrets["snapshot"])
        spec = replace(_checked(context, tenant, spec), snapshot=_image(context))
        if not _cluster(context):
            saved = replace(saved, last_member=saved.last_member + SKIPPED)
            context.records.put(K8S_STATES + spec.id, saved.dump())
        context.records.put(K8S_CLUSTERS + spec.id, spec.dump())
        report(context.records, store.name, self.work, "; ".join(lost))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Keep the finished volumes, which the next attempt uses."""
        super().undo(context, deadline)
        steps.remove_scratch(context)
        for each in made(context, api := Api(context), _unfinished(context)):
            api.delete(VOLUME, f"/volumes/{each['id']}")
        if not ((known := _cluster(context)) and known.spec.snapshot == _image(context)):
            api.delete(IMAGE, f"/images/{_image(context)}")


def _checked(context: OperationContext, tenant: Tenant, saved: Spec) -> Spec:
    """Return what to run: the backup's minor version, with the images that are on offer now."""
    minor = saved.release.version.rpartition(".")[0]
    release = rules.choose_release(records.releases(context.consul), minor)
    if known := _cluster(context):
        if known.spec.removing or any(each.voter for each in known.reports.values()):
            cure = f"To go back in time, delete it first: bob k8s rm {saved.name}"
            raise UsageError(f"{saved.name} is still running", cure=cure)
        return replace(known.spec, release=release)
    others = records.clusters(context.consul, saved.project)
    rules.check_beside(saved, [each.spec for each in others])
    fitting.check_quota(tenant, fitting.needs(saved, saved.workers, new=True), others)
    network = fitting.network(
        tenant, saved.network.id * bool(tenant.own("networks", id=saved.network.id))
    )
    return replace(saved, release=release, network=network)


def _restore_volumes(
    context: OperationContext,
    target: Repositories,
    tenant: Tenant,
    cluster: Backup,
    volumes: list[Json],
) -> list[str]:
    """Restore each missing volume, and name those without a backup. Existing ones are newer."""
    lost, there = (
        [],
        {e["metadata"].get(names.VOLUME) for e in machines.volumes(tenant, cluster.subject)},
    )
    for each in (e for e in volumes if e["metadata"].get(names.VOLUME) not in there):
        usable = [e for e in target.index.history(each["id"]) if e.id not in target.first.damaged]
        if found := decide.for_recovery(usable, cluster, float("inf")):
            context.say(f"restoring the volume {each['name']}")
            ident = as_volume(context, target, found[0], _unfinished(context), {})
            own = {key: each[key] for key in ("name", "metadata")}
            tenant.send(VOLUME, "PUT", f"volumes/{ident}", {"volume": own})
        elif is_readable(each) and not opts_out(each["metadata"]):
            lost.append(f"the volume {each['name']} has no usable backup")
    return lost


def _stage(
    context: OperationContext, target: Repositories, api: Api, backup: Backup, key: str
) -> None:
    """Upload the snapshot for the first replica, encrypted since the project's readers see it."""
    path = f"/images/{_image(context)}"
    if (known := api.find(IMAGE, path)) and known["status"] == "active":
        return
    with tempfile.TemporaryDirectory() as work:
        plain, sealed, secret = (Path(work, each) for each in ("plain", "sealed", "key"))
        with target.reading(backup) as its, plain.open("w+b") as sink:
            fetch_or_mark(context, backup, lambda: its.fetch(backup.parts[0], sink))
        secret.write_text(key)
        run(*names.CIPHER, "-pass", f"file:{secret}", "-in", str(plain), "-out", str(sealed))
        new = {
            "id": _image(context),
            "name": f"etcd of {backup.name}",
            "os_hidden": True,
            "backup": "off",
        }
        opaque = {"disk_format": "raw", "container_format": "compressed", "visibility": "private"}
        if not known:
            api.ask(IMAGE, "POST", "/images", new | opaque)
        with sealed.open("rb") as source:
            content = Stream(sealed.stat().st_size, iter(lambda: source.read(2**20), b""))
            api.ask(IMAGE, "PUT", f"{path}/file", content)


class AwaitApi(Step[OperationContext]):
    """Waits for the robot's loop. The workers follow by themselves."""

    name = "api"
    title = "Wait for the API, whose address bob k8s kubeconfig then has"
    timeout = 900.0

    def probe(self, context: OperationContext) -> Probe:
        known = _cluster(context)
        if known and (known.state.snapshot != known.spec.snapshot or known.nodes is None):
            return needed("it does not answer yet; see bob doctor")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self.wait_until_done(context, deadline, interval=2.0)


class RestoreK8s(OnTarget):
    """The operation behind `bob k8s restore`."""

    name = "restore-k8s"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (steps.RESTORES + request.params["subject"],)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Restore(), AwaitApi())


KIND = RestoreK8s()
