"""Backs up the VM with the id `vm`, or performs the run that is `due` for some or all `schedules`.

A run skips subjects that it has already backed up, so a new leader resumes it and a retry repeats
only the failures. The backups of a `manual` run never expire.
"""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import partial

from bob.backups import catalog, claims, decide, expiry, records, running, steps, subjects, taking
from bob.backups.records import DEFAULT, Schedule
from bob.backups.steps import Shared, StoreStep
from bob.backups.store import Store
from bob.clients.openstack import COMPUTE
from bob.errors import Permanent, PreflightRefused, UsageError
from bob.operations.once import note, recall
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import Api
from bob.state.view import ClusterView
from bob.waiting import Deadline

NOVA_PATCH = "sidecars.compute.backups"


def _sweep(context: OperationContext, store: Store, only: Collection[str] | None = None) -> None:
    """Delete obsolete RBD snapshots. Uses the index, since the target may be unreachable."""
    if steps.has_ceph(context):
        spare = taking.begun(store.name)
        newest = records.newest(context.consul, store.name)
        kept = (each for each in newest if only is None or each.subject in only)
        store.sweep(
            [part for backup in kept for part in backup.parts], spare, steps.ceph_pools(context)
        )


def _keys(context: OperationContext) -> Sequence[str]:
    keys: list[str] = context.request.params.get("schedules", [])
    return keys or [*steps.status_of(context).schedules]


class Saving(StoreStep):
    """Base of the backup steps. Rollback removes each disk's snapshots except its base."""

    def check_nova(self, context: OperationContext) -> None:
        """Refuse an older nova-compute, which cannot delete or rebuild a disk with snapshots."""
        if NOVA_PATCH not in json.dumps(context.nomad.jobs.get("compute")):
            raise PreflightRefused("the service compute is too old for backups: bob deploy cloud")

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        super().undo(context, deadline)
        records.update(context.records, context.target, changed=time.time())
        with steps.store_of(context) as store:
            _sweep(context, store)


class SaveVm(Saving):
    """Backs up a single VM. Retention never removes this backup."""

    name, work = "save", decide.VM_BACKUP
    title = "Snapshot the VM's disks, store what has changed, and read it back"

    def use(self, context: OperationContext, store: Store) -> None:
        self.check_nova(context)
        api, path = Api(context), f"/servers/{context.request.params['vm']}"
        subject = subjects.of_server(api.ask(COMPUTE, "GET", path)["server"])
        target = steps.repositories(context, store)
        with taking.alone(context, subject.id, claims.LONG_SECONDS):
            if not taking.take(context, target, api, subject, scheduled=False):
                raise Permanent(f"{subject.name} was deleted during its backup")
        steps.summarize(context, target)
        records.update(context.records, store.name, changed=time.time())
        records.report(context.records, store.name, self.work, "")


class SaveAll(Saving):
    """Performs a backup run. One failure does not stop the other backups."""

    name = "save"
    title = "Back up the cluster's state, the database, VMs, volumes and images"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if recall(context, "due") is None:
            due = context.request.params.get("due", time.time())

            def attempted(old: Schedule) -> dict[str, float]:
                attempts = old.attempts + 1 if old.attempted >= due else 1
                return {"attempted": time.time(), "attempts": attempts}

            records.update_schedules(context.records, context.target, _keys(context), attempted)
            note(context, "due", due)
        super().run(context, deadline)

    def use(self, context: OperationContext, store: Store) -> None:
        target, keys = steps.repositories(context, store), _keys(context)
        if decide.BACKUP in steps.status_of(context).errors:  # the target may be full
            with suppress(Permanent):
                expiry.expire(context, target)
        run = running.Run(context, target, recall(context, "due"), keys)
        if DEFAULT in keys:
            run.save_cluster()
        if run.has_cloud:
            self.check_nova(context)
            run.save_subjects()
            _sweep(context, store, {each.id for each in run.covered})
            steps.remove_scratch(context)
        steps.summarize(context, target)
        note(context, "failures", run.failures())
        note(context, "repositories", None if DEFAULT in keys else run.numbers())
        records.update(context.records, store.name, changed=time.time())
        complete = [each for each in keys if each not in run.failures()]
        later = partial(max, run.due)
        records.update_schedules(
            context.records, store.name, complete, lambda old: {"complete": later(old.complete)}
        )

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if context.operation.cause:
            error, failures = steps.error_of(context), recall(context, "failures")
            for key in _keys(context):
                _report(context, key, error if not failures or key in failures else "")
        super().undo(context, deadline)


def _report(context: OperationContext, key: str, error: str) -> None:
    if key == DEFAULT:
        records.report(context.records, context.target, decide.BACKUP, error)
    else:
        fields = {"error": error[:300]}
        records.update_schedules(context.records, context.target, [key], lambda _: fields)


class Expire(StoreStep):
    """Removes expired backups. A busy or locked repository is left for the next run."""

    name = "expire"
    title = "Remove expired backups"

    def use(self, context: OperationContext, store: Store) -> None:
        expiry.expire(context, steps.repositories(context, store), recall(context, "repositories"))


class Report(StoreStep):
    """Fails the operation if any backup failed. Successful backups are kept."""

    name = "report"
    title = "Check that nothing was left out"

    def use(self, context: OperationContext, store: Store) -> None:
        if failures := recall(context, "failures"):
            raise Permanent(f"all is backed up except {'; '.join(failures.values())}")
        for key in (keys := _keys(context)):
            _report(context, key, "")
        if DEFAULT in keys:
            records.report(context.records, store.name, decide.VM_BACKUP, "")


class BackUp(Shared):
    """The operation that backs up one VM or performs a backup run."""

    name = "back-up"
    writes = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        if vm := request.params.get("vm"):
            return (records.scope(request.target, catalog.VM, vm),)
        return (records.scope(request.target, decide.RUN, request.params.get("due", "now")),)

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        if source := records.statuses(view.routines)[request.target].copy_of:
            raise UsageError(f"{request.target} takes only copies", cure=f"Use --target {source}.")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (SaveVm(),) if "vm" in request.params else (SaveAll(), Expire(), Report())


KIND = BackUp()
