"""Opens or creates the repository of a target whose secrets the command has stored."""

from __future__ import annotations

import shutil
import time

from bob.backups import cloud_state, records, steps
from bob.backups.catalog import CLOUD
from bob.backups.steps import OnTarget, StoreStep
from bob.backups.store import Store
from bob.errors import Permanent, UsageError
from bob.keys import BACKUP_INDEX, BACKUP_TARGETS, ROUTINES
from bob.operations.once import run_task
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.waiting import Deadline

LOOK_SECONDS = 60.0


def forget(context: OperationContext) -> None:
    """All that Consul knows of the target, and this server's cache."""
    shutil.rmtree(steps.CACHE / context.target, ignore_errors=True)
    context.records.delete_tree(f"{BACKUP_INDEX}{context.target}/")
    context.records.put(ROUTINES + records.scope(context.target), None)
    context.records.put(BACKUP_TARGETS + context.target, None)


class Open(StoreStep):
    """Only this step creates a repository, so no backup ever goes to an empty mount point."""

    name = "open"
    title = "Open the repository, or create it"
    request_left_traces = True

    def use(self, context: OperationContext, store: Store) -> None:
        target = store.repository.target
        if not target.scheme:
            self._on_all_servers(context, target.url)
        store.repository.ensure()
        if not target.scheme:
            self._on_all_servers(context, f"{target.url}/config")
        for each in store.catalog.backups:
            if each.kind == CLOUD and each.subject != cloud_state.cluster_id():
                raise Permanent(f"it has the backups of another cluster, {each.name}")
        pinned = store.repository.pinned()
        context.records.put(BACKUP_TARGETS + store.name, pinned.model_dump_json())
        records.update(context.records, store.name, url=target.url, since=time.time())
        steps.publish(context, store)

    def _on_all_servers(self, context: OperationContext, path: str) -> None:
        view = context.view()
        for server in filter(view.alive, view.servers):
            if not run_task(context, server, "exists", LOOK_SECONDS, path=path)["exists"]:
                raise Permanent(f"{server} has no {path}: mount the same directory on all servers")

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        forget(context)


class AddTarget(OnTarget):
    """Parameter: its `url`."""

    name = "add-backup-target"

    def check(self, request: Request, view: ClusterView) -> None:
        for name, known in records.statuses(view.routines).items():
            if name == request.target or known.url == request.params["url"]:
                raise UsageError(
                    f"the backup target {name} already exists, at {known.url}",
                    cure=f"To change its login, first: bob backups target rm {name}",
                )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Open(),)


KIND = AddTarget()
