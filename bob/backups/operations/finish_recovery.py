"""The final phase of a disaster recovery, after the database has been restored."""

from __future__ import annotations

import tempfile

from bob.backups import records, steps, usage
from bob.backups.restic import Damaged
from bob.backups.steps import StoreStep
from bob.backups.store import Store
from bob.backups.subjects import TASK
from bob.clients.openstack import COMPUTE, VOLUME, Json
from bob.keys import ROUTINES
from bob.operations.kind import Kind
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import Api
from bob.state.view import RECOVERY, ClusterView
from bob.storage import tiers
from bob.updates.health import await_health
from bob.waiting import Deadline, wait_for


class AwaitCloud(Once):
    """Starts the services and awaits health. nova-compute restarts the VMs that were running."""

    name = "health"
    title = "Start the services, and wait until the cloud is healthy"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        context.records.put(ROUTINES + RECOVERY, "{}")
        await_health(context, deadline)


class StartEncrypted(Once):
    """Starts the VMs that nova-compute could not, as it has no token to fetch a key with."""

    name = "encrypted"
    title = "Start the VMs that have encrypted volumes"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not tiers.read(context.consul).encryption:
            return
        api = Api(context)
        volumes = api.listed(VOLUME, "/volumes/detail", "volumes", all_tenants=1)
        vms = {each["server_id"] for e in volumes if e["encrypted"] for each in e["attachments"]}

        def failed() -> list[Json]:
            found = api.listed(
                COMPUTE, "/servers/detail", "servers", all_tenants=1, vm_state="error"
            )
            return [e for e in found if e["id"] in vms and e["OS-EXT-STS:vm_state"] == "error"]

        for each in (e for e in failed() if not e[TASK]):
            api.ask(COMPUTE, "POST", f"/servers/{each['id']}/action", {"reboot": {"type": "HARD"}})
        wait_for(
            lambda: not any(e[TASK] for e in failed()),
            what="their start",
            deadline=deadline,
            interval=2.0,
        )


class RestoreUsage(StoreStep):
    """Restores the usage records from the cluster's `backup`. Damage is reported, not fatal."""

    name = "usage"
    title = "Restore the usage records"

    def use(self, context: OperationContext, store: Store) -> None:
        (target := steps.repositories(context, store)).refresh()
        backup = target.find(context.request.params["backup"])
        for part in (each for each in backup.parts if each.source == usage.PART):
            with target.reading(backup) as its, tempfile.TemporaryFile() as file:
                try:
                    its.fetch(part, file)
                except Damaged:
                    steps.mark_damaged(context, [backup.id])
                else:
                    usage.load(context, file)


class Finish(Once):
    """Deletes stale volume snapshots from Cinder, and ends the recovery.

    Backups do not include volume snapshots, but the restored database still lists them.
    """

    name = "finish"
    title = "Forget the snapshots of volumes, and resume the backups"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if "cinder" in context.view().services:
            api = Api(context)
            rbd, pools = steps.rbd_of(context), steps.ceph_pools(context)
            there = {name for pool in pools for _, name in rbd.all_snapshots(pool)}
            volumes = api.listed(VOLUME, "/volumes/detail", "volumes", all_tenants=1)
            restored = {each["id"] for each in volumes if tiers.pool_of(each) in pools}
            for each in api.listed(VOLUME, "/snapshots", "snapshots", all_tenants=1):
                is_lost = each["volume_id"] in restored and f"snapshot-{each['id']}" not in there
                if each["status"] == "available" and is_lost:
                    api.delete(VOLUME, f"/snapshots/{each['id']}")
        context.records.put(ROUTINES + RECOVERY, None)


class FinishRecovery(Kind):
    """The operation that completes a disaster recovery. Its target is a backup target."""

    name = "finish-recovery"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target),)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (
            AwaitCloud(),
            StartEncrypted(),
            *[RestoreUsage()] * ("backup" in request.params),
            Finish(),
        )


KIND = FinishRecovery()
