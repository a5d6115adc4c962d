"""Restores another cloud's VMs and volumes here, with their projects and networks.

Each gets its newest good backup up to `until`. `projects` limits them, `skip` leaves some out, and
those in `first` come first. `networks` maps old names to this cloud's. A rerun skips what exists.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cache

from bob.backups import decide, mapping, pool, records, recreating, steps, tenancy
from bob.backups.catalog import CLOUD, VM, VOLUME, Backup
from bob.backups.repositories import Repositories
from bob.backups.restic import Damaged
from bob.backups.restoring import ORIGIN
from bob.backups.steps import Shared, StoreStep
from bob.backups.store import Store
from bob.clients import openstack as services
from bob.clients.openstack import Json
from bob.errors import Permanent, UsageError
from bob.operations.kind import submit
from bob.operations.once import Once, note, recall
from bob.operations.record import ConsulStore, Operation, Request, find
from bob.operations.step import OperationContext, Step
from bob.operations.watch import AT_REST, failure
from bob.projects.api import Api
from bob.state.view import ClusterView
from bob.waiting import Deadline, wait_for

RESTORE_SECONDS = 7 * 86400.0


def _read(target: Repositories, backup: Backup) -> Json:
    with target.reading(backup) as store:
        return store.description(backup)


def _candidates(target: Repositories, until: float) -> tuple[list[Backup], Json, list[str]]:
    """Return each subject's backup, the source cloud's tenancy, and a list of losses.

    Subjects deleted before the last cluster backup are not imported.
    """
    usable, names, latest = dict[str, Backup](), dict[str, str](), list[Backup]()
    for history in target.index.histories():
        earlier = [each for each in history if each.time <= until]
        latest += earlier[-1:]
        for each in earlier:
            if each.id not in target.first.damaged:
                usable[each.subject] = each
    clouds = [each for each in usable.values() if each.kind == CLOUD]
    cloud = max(clouds, key=lambda each: each.id, default=None)
    described = _read(target, cloud) if cloud else {"subjects": {}}
    for each in latest:
        exists = not cloud or each.id > cloud.id or each.subject in described["subjects"]
        if exists and each.kind in (VM, VOLUME):
            names[each.subject] = each.name
    lost = [f"{name}: all its backups are damaged" for s, name in names.items() if s not in usable]
    return [usable[each] for each in names if each in usable], described.get("tenancy", {}), lost


class Prepare(StoreStep):
    """Creates projects, networks and security groups, and notes each restore's parameters.

    Nothing is created until all names and networks are resolved.
    """

    name = "prepare"
    title = "Create the projects, networks and security groups"

    def use(self, context: OperationContext, store: Store) -> None:
        target, params, api = (
            steps.repositories(context, store),
            context.request.params,
            Api(context),
        )
        target.refresh()
        known, old, lost = _candidates(target, params["until"] or float("inf"))
        chosen = mapping.select(known, old, params["projects"], params["first"], params["skip"])
        if not chosen:
            raise UsageError("the target has no backup of a VM or a volume up to that time")
        vms = {}
        for each in (each for each in chosen if each.kind == VM):
            context.say(f"reading the description of {each.name}")
            try:
                vms[each.subject] = _read(target, each)
            except Damaged as error:
                steps.mark_damaged(context, [each.id])
                lost.append(f"{each.name}: {error}")
        used = mapping.used_networks(vms.values(), old)
        matched = mapping.match_networks(used, old, tenancy.networks(api), params["networks"])
        chosen = [each for each in chosen if each.kind != VM or each.subject in vms]
        restores = _Recreation(api, old, used, matched)
        for each in chosen:
            context.say(f"preparing for {each.name}")
            note(context, each.subject, restores.params(each, vms.get(each.subject)))
        note(context, "queue", [(each.subject, each.kind, each.name) for each in chosen])
        note(context, "lost", lost)


class _Recreation:
    """Creates the resources that the backups depend on, each only once."""

    def __init__(
        self, api: Api, old: Json, used: Mapping[str, Json], matched: Mapping[str, Json]
    ) -> None:
        self._api, self._old = api, old
        self._project = cache(lambda p: recreating.project(api, mapping.project_of(old, p)))
        self._groups = cache(self._create_groups)
        made = {
            ident: recreating.network(api, each, self._project(each["project_id"]), matched)
            for ident, each in used.items()
            if ident not in matched
        }
        here = tenancy.networks(api)
        self._networks = {**matched, **{ident: here[new] for ident, new in made.items()}}

    def params(self, backup: Backup, description: Json | None) -> Json:
        """Return the parameters of a backup's restore."""
        found = {
            "backup": backup.id,
            "subject": backup.subject,
            "name": backup.name,
            "project": self._project(backup.project),
        }
        if description is None:
            return found
        groups = self._groups(backup.project)
        ports = [mapping.moved_port(each, self._networks, groups) for each in description["ports"]]
        return found | {"successor": True, "ports": ports}

    def _create_groups(self, project: str) -> dict[str, str]:
        known = self._old.get("groups", {}).items()
        own = {ident: each for ident, each in known if each["project_id"] == project}
        return recreating.groups(self._api, own, self._project(project))


class RestoreAll(Once):
    """Runs each restore as a separate operation. One failure does not stop the others."""

    name = "restore"
    title = "Restore the VMs and volumes"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        queue, workers = recall(context, "queue"), steps.status_of(context).parallel
        running = context.view().held
        present = {each for each in _imported(Api(context)) if steps.RESTORES + each not in running}

        def restore(entry: Sequence[str]) -> None:
            subject, kind, name = entry
            if subject not in present:
                context.say(f"restoring {name} ({queue.index(entry) + 1} of {len(queue)})")
                _carry_out(
                    context, Request(f"restore-{kind}", context.target, recall(context, subject))
                )

        failed = [f"{name}: {error}" for (_, _, name), error in pool.each(restore, queue, workers)]
        if failures := recall(context, "lost") + failed:
            raise Permanent(f"all is imported except {pool.summary(failures)}")
        records.report(context.records, context.target, decide.RESTORE, "")


def _imported(api: Api) -> set[str]:
    """Return the source ids of the VMs and volumes that are already imported."""
    found = api.listed(services.COMPUTE, "/servers/detail", "servers", all_tenants=1)
    if services.VOLUME in api.service_types():
        found += api.listed(services.VOLUME, "/volumes/detail", "volumes", all_tenants=1)
    return {each["metadata"].get(ORIGIN, "") for each in found}


def _carry_out(context: OperationContext, request: Request) -> None:
    operations = ConsulStore(context.consul, context.leader)
    ident = submit(operations, request, context.view(), context.operation.requested_by).operation.id

    def ended() -> Operation | None:
        entry = find(context.consul, ident)
        found = Operation.model_validate_json(entry.value) if entry else None
        return found if found and found.state in AT_REST else None

    limit = Deadline(RESTORE_SECONDS, context.clock)
    if error := failure(wait_for(ended, what="its restore", deadline=limit, interval=2.0)):
        raise error


class ImportBackups(Shared):
    """The operation that imports VMs and volumes from another cloud's read-only target."""

    name = "import-backups"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (records.scope(request.target, "import"),)

    def check(self, request: Request, view: ClusterView) -> None:
        super().check(request, view)
        if not records.statuses(view.routines)[request.target].read_only:
            raise UsageError(
                f"{request.target} has this cloud's own backups",
                cure="Use bob vm restore, or add another cloud's target with --read-only.",
            )
        if "compute" not in view.services:
            raise UsageError("this cluster has no cloud", cure="Deploy it: bob deploy cloud")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Prepare(), RestoreAll())


KIND = ImportBackups()
