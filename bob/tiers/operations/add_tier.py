"""`bob storage tier add` and `bob storage attach`. A failure removes the tier again."""

from __future__ import annotations

import time
from collections.abc import Iterable
from pathlib import Path

from bob.clients.openstack import VOLUME
from bob.errors import NotYet, Permanent
from bob.keys import ARRAY_SECTIONS, NEW_ARRAY_SECTIONS
from bob.operations.kind import Kind
from bob.operations.once import Once, note, recall
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import Api
from bob.provision.agent_config import own_node
from bob.provision.host_report import CLAIM_FILE
from bob.provision.policies import node_policy
from bob.state.view import ClusterView
from bob.storage import record, tiers
from bob.storage.cephfs import FileSystem
from bob.storage.clients import Capabilities
from bob.storage.pools import DataPools, Pools
from bob.storage.tiers import Tier
from bob.storage.trash import PurgeSchedule
from bob.tiers import decide, exports, steps, watching
from bob.waiting import Deadline, wait_for

RESTART_SECONDS = 10  # Nomad may take this long to stop the old cinder-volume


class Record(Once):
    """Record the tier. For an array that exists, this replaces its driver section."""

    name = "record"
    title = "Record the tier"
    request_left_traces = True

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        name, tier, kv = context.target, Tier(**context.request.params), context.consul.kv
        steps.check_jobs(context)
        if recall(context, "before") is None:
            known, old = tiers.read(context.consul).tiers.get(name), kv.get(ARRAY_SECTIONS + name)
            if not known and steps.has_cinder(context) and name in steps.types_of(Api(context)):
                raise Permanent(f"Cinder already has a volume type {name}: choose another name")
            before = {"tier": known and known.model_dump(), "section": old and old.value.decode()}
            note(context, "before", before)
        if section := kv.get(NEW_ARRAY_SECTIONS + name):
            context.records.put(ARRAY_SECTIONS + name, section.value)
            context.records.put(section.key, None)
        if tier.kind == tiers.NFS:
            for node in context.view().specs:  # an older policy hides the record
                context.consul.acl.ensure_policy(node_policy(node))
            owner = f"{Path(CLAIM_FILE).read_text(encoding='utf-8').split()[1]} {name}"
            tier = tier.model_copy(update={"checking": own_node(), "owner": owner})
        elif tier.kind == tiers.CEPH:
            pool, count = tiers.PREFIXES[tier.kind] + name, decide.hosts(context.view(), tier)
            record.change(context, lambda now: decide.with_pools(now, pool, tier, count))
        tiers.change(context.records, lambda now: now.having(name, tier))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        name = context.target
        context.records.put(NEW_ARRAY_SECTIONS + name, None)
        if before := recall(context, "before"):
            old = before["tier"] and Tier(**before["tier"])
            tiers.change(context.records, lambda now: now.having(name, old))
            context.records.put(ARRAY_SECTIONS + name, before["section"])
            steps.publish(context)


class CheckExport(Once):
    """Wait until every host has mounted the export and written to it."""

    name = "check"
    title = "Mount the export on every host, and write to it"
    timeout = 900.0

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        name, view = context.target, context.view()
        tier = tiers.read(context.consul).tiers[name]

        def answered() -> bool:
            found = exports.read(context.consul, name, fresh=True)
            silent = view.specs.keys() - found.keys()
            if (faults := exports.faults(found)) and (not silent or tier.checking in faults):
                raise Permanent(f"{tier.export} {exports.describe(faults, len(view.specs))}")
            context.say(f"waiting for {exports.few(silent)}" if silent else "all hosts can use it")
            return not silent

        cure = "They may need: bob upgrade"
        wait_for(answered, what="all hosts' results", deadline=deadline, interval=1, cure=cure)
        checked = tier.model_copy(update={"checking": ""})
        primary = {"primary": name} if decide.is_primary(view, tier) else {}
        tiers.change(context.records, lambda e: e.having(name, checked).model_copy(update=primary))


class Start(Once):
    """Restart cinder-volume with the back end, and wait for its first report."""

    name = "backend"
    title = "Start Cinder's back end"
    timeout = 180.0

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        since = time.time() + RESTART_SECONDS * bool(recall(context, "before")["section"])
        steps.publish(context)
        if steps.has_cinder(context):
            api, pool = Api(context), tiers.read(context.consul).pool(context.target)
            query = {"detail": "true"}
            wait_for(
                lambda: (
                    pool
                    in watching.capacities(
                        api.ask(VOLUME, "GET", "/scheduler-stats/get_pools", query=query), since
                    )
                ),
                what="the driver's first report (see: bob service logs cinder)",
                deadline=deadline,
                interval=2.0,
                late=Permanent,
            )


class Offer(steps.Types):
    """Create the volume types. From here on, the tier may hold data."""

    final = True


class AddTier(Kind):
    """Add the tier that the target names. The parameters are the fields of `Tier`."""

    name = "add-tier"
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (steps.SCOPE, *[record.SCOPE] * (request.params["kind"] != tiers.ARRAY))

    def check(self, request: Request, view: ClusterView) -> None:
        decide.check(view, request.target, tier := Tier(**request.params))
        if tier.export and (away := [name for name in view.specs if not view.alive(name)]):
            raise NotYet(f"{exports.few(away)} down: every host must check it", cure="bob status")

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        tier, ceph = Tier(**request.params), record.of_view(view)
        if decide.is_primary(view, tier):
            yield "it will hold all VMs, images and volumes, and the cluster cannot get Ceph"
        if tier.kind in (tiers.NFS, tiers.ARRAY):
            yield "VMs with a disk on it are evacuated only if their host has a BMC or a watchdog"
        if tier.erasure and ceph and ceph.zones:
            yield "its chunks are spread over hosts, not zones: the loss of a zone may lose data"

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        own: dict[str, tuple[Step[OperationContext], ...]] = {
            tiers.CEPH: (Pools(), DataPools(), Capabilities(), PurgeSchedule()),
            tiers.CEPHFS: (FileSystem(),),
            tiers.NFS: (CheckExport(),),
        }
        return (Record(), *own.get(request.params["kind"], ()), Start(), Offer())


KIND = AddTier()
