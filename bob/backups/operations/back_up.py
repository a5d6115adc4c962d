"""Backs up the whole cloud, or the VM with the id `vm`.

A run skips what has a backup from `due` on. So a new leader resumes it, and a retry does only what
has failed. The backups of a `manual` run never expire.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial

from bob.backups import (
    catalog,
    cloud_state,
    decide,
    pruning,
    records,
    retention,
    steps,
    subjects,
    taking,
)
from bob.backups.restic import Locked, TargetFault
from bob.backups.steps import OnTarget, StoreStep
from bob.backups.store import Store
from bob.errors import BobError, Permanent, PreflightRefused
from bob.operations.once import INTERRUPTIONS, note, recall
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import COMPUTE, Api
from bob.waiting import Deadline

NOVA_PATCH = "sidecars.compute.backups"
MOST_NAMED = 1000


def _sweep(context: OperationContext, store: Store, only: Collection[str] | None = None) -> None:
    """By the index, because the target may be unreachable."""
    if steps.has_ceph(context):
        history = records.index(context.consul, store.name).history
        kept = [known[-1] for key, known in history.items() if only is None or key in only]
        store.sweep([part for backup in kept for part in backup.parts])


def _note_survey(context: OperationContext, store: Store, survey: subjects.Survey) -> None:
    status, due = steps.status_of(context), context.request.params.get("due", 0)
    ours = {each.subject for each in store.catalog.backups if each.kind != catalog.CLOUD}
    seconds = status.period if due and due != status.counted else 0
    records.update(
        context.records, store.name, counted=due or status.counted,
        absent=retention.absences(status.absent, ours, survey.existing, seconds),
        excluded=tuple(f"{e.kind} {e.name[:60]}" for e in survey.excluded[:MOST_NAMED]),
    )  # fmt: skip


class Saving(StoreStep):
    """A failure leaves no snapshot but the base of each disk."""

    def check_nova(self, context: OperationContext) -> None:
        """An older nova-compute can neither delete nor rebuild a disk that has a snapshot."""
        if not steps.has_ceph(context):
            raise PreflightRefused("VM backups need Ceph: bob deploy ceph")
        if NOVA_PATCH not in json.dumps(context.nomad.jobs.get("compute")):
            raise PreflightRefused("the service compute is too old for backups: bob deploy cloud")

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        super().undo(context, deadline)
        with steps.store_of(context) as store:
            _sweep(context, store)


class SaveVm(Saving):
    """Retention never removes this backup."""

    name, work = "save", decide.VM_BACKUP
    title = "Snapshot the VM's disks, store what has changed, and read it back"

    def use(self, context: OperationContext, store: Store) -> None:
        self.check_nova(context)
        api, path = Api(context), f"/servers/{context.request.params['vm']}"
        subject = subjects.of_server(api.ask(COMPUTE, "GET", path)["server"])
        steps.publish(context, store)
        if not taking.take(context, store, api, subject, scheduled=False):
            raise Permanent(f"{subject.name} was deleted during its backup")
        records.report(context.records, store.name, self.work, "")


class SaveAll(Saving):
    """One failure does not stop the other backups, unless it is the target's."""

    name, work = "save", decide.BACKUP
    title = "Back up the cluster's state, the database, VMs, volumes and images"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if recall(context, "due") is None:
            due, status = context.request.params.get("due", time.time()), steps.status_of(context)
            attempts = status.attempts + 1 if status.attempted >= due else 1
            records.update(
                context.records, context.target, attempted=time.time(), attempts=attempts
            )
            note(context, "due", due)
        super().run(context, deadline)

    def use(self, context: OperationContext, store: Store) -> None:
        store.repository.unlock()
        if self.work in steps.status_of(context).errors:  # the target may be full
            with suppress(Permanent):
                Expire().use(context, store)
        steps.publish(context, store)
        due, failures = recall(context, "due"), list[str]()
        api = Api(context) if "compute" in context.view().services else None
        survey = subjects.survey(api) if api else subjects.Survey()
        covered, scheduled = survey.covered, not context.request.params.get("manual")
        if api:
            _note_survey(context, store, survey)

        def attempt(subject: str, name: str, save: Callable[[], object]) -> None:
            done = decide.done(store.catalog.history.get(subject, ()), due)
            try:
                if not any(
                    b.id not in store.damaged and store.catalog.is_complete(b) for b in done
                ):
                    context.say(f"backing up {name}")
                    save()
            except (*INTERRUPTIONS, TargetFault):
                raise
            except BobError as error:
                failures.append(f"{name}: {error}")

        save_state = partial(
            cloud_state.save, context, store, covered, scheduled=scheduled, run=due
        )
        attempt(cloud_state.cluster_id(), "the cluster's state", save_state)
        steps.publish(context, store)
        if api:
            self.check_nova(context)
            for each in covered:
                expires = scheduled or each.kind == catalog.IMAGE  # all runs share an image's
                take = partial(taking.take, context, store, api, each, scheduled=expires, run=due)
                attempt(each.id, f"the {each.kind} {each.name}", take)
            _sweep(context, store, {each.id for each in covered})
            steps.remove_scratch(context)
        more = [f"and {len(failures) - 5} more"] if failures[5:] else []
        note(context, "failures", "; ".join(failures[:5] + more))
        if not failures:
            records.update(context.records, store.name, complete=due)


class Expire(StoreStep):
    """It is left to the next run while a restore reads the target, or the target is locked."""

    name = "expire"
    title = "Remove expired backups"

    def use(self, context: OperationContext, store: Store) -> None:
        status = steps.status_of(context)
        deleted = [each for each, gone in status.absent.items() if 0 < status.keep_deleted <= gone]
        with suppress(Locked, pruning.RestoreRuns), pruning.removing(context, store):
            store.remove(retention.expired(store.catalog, status.keep, status.damaged, deleted))
        steps.publish(context, store)


class Report(StoreStep):
    """The backups that have succeeded stay."""

    name = "report"
    title = "Check that nothing was left out"

    def use(self, context: OperationContext, store: Store) -> None:
        if failures := recall(context, "failures"):
            raise Permanent(f"all is backed up except {failures}")
        for work in (decide.BACKUP, decide.VM_BACKUP):
            records.report(context.records, store.name, work, "")


class BackUp(OnTarget):
    """See the module."""

    name = "back-up"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (SaveVm(),) if "vm" in request.params else (SaveAll(), Expire(), Report())


KIND = BackUp()
