"""Opens or creates the repository of a target whose secrets the command has stored."""

from __future__ import annotations

import shutil
import time

from bob.backups import cloud_state, inside, records, schedule, steps
from bob.backups.append_only import refuses_deletes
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
    """Delete the target's records from Consul, and this server's cache of it."""
    shutil.rmtree(steps.CACHE / context.target, ignore_errors=True)
    context.records.delete_tree(f"{BACKUP_INDEX}{context.target}/")
    context.records.put(ROUTINES + records.scope(context.target), None)
    context.records.put(BACKUP_TARGETS + context.target, None)


class Open(StoreStep):
    """Opens or creates the first repository, and registers the target.

    No other step creates a first repository, so a backup never goes to an empty mount point.
    """

    name = "open"
    title = "Open the repository, or create it"
    request_left_traces = True

    def use(self, context: OperationContext, store: Store) -> None:
        target, params = store.repository.target, context.request.params
        read_only = bool(params.get("read_only"))
        if not read_only:
            inside.refuse(context.consul, target.url)
        if not target.scheme:
            self._on_all_servers(context, target.url)
        store.repository.probe() if read_only else store.repository.ensure()
        if not target.scheme:
            self._on_all_servers(context, f"{target.url}/config")
        (whole := steps.repositories(context, store)).refresh()
        for each in () if read_only else records.newest(context.consul, store.name):
            if each.kind == CLOUD and each.subject != cloud_state.cluster_id():
                other = f"it has the backups of another cluster, {each.name}"
                raise Permanent(f"{other}; to restore them here, add --read-only")
        pinned = store.repository.pinned()
        context.records.put(BACKUP_TARGETS + store.name, pinned.model_dump_json())
        is_safe = not read_only and refuses_deletes(target)
        fields: dict[str, object] = {"read_only": read_only, "append_only": is_safe}
        if name := params.get("copy_of"):
            source, period = steps.status_of(context.about(name)), schedule.verification(target.url)
            fields |= {"copy_of": name, "zone": source.zone, "verify_period": period}
            records.update(context.records, name, changed=time.time())  # the first copy is due
        records.update(context.records, store.name, url=target.url, since=time.time(), **fields)
        steps.summarize(context, whole)

    def _on_all_servers(self, context: OperationContext, path: str) -> None:
        view = context.view()
        for server in filter(view.alive, view.servers):
            if not run_task(context, server, "exists", LOOK_SECONDS, path=path)["exists"]:
                raise Permanent(f"{server} has no {path}: mount the same directory on all servers")

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        forget(context)


class AddTarget(OnTarget):
    """Adds a backup target. Parameters: `url`, `read_only` and `copy_of` (the source target)."""

    name = "add-backup-target"

    def check(self, request: Request, view: ClusterView) -> None:
        targets = records.statuses(view.routines)
        own = [name for name, each in targets.items() if each.takes_backups]
        if (source := request.params.get("copy_of")) and source not in own:
            raise UsageError(f"there is no target {source} that takes this cloud's backups")
        for name, known in targets.items():
            if name == request.target or known.url == request.params["url"]:
                raise UsageError(
                    f"the backup target {name} already exists, at {known.url}",
                    cure=f"To change its login, first: bob backups target rm {name}",
                )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Open(),)


KIND = AddTarget()
