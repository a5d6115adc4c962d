"""`bob storage tier rm`: stop using an empty tier. No pool and no file is deleted."""

from __future__ import annotations

from bob.clients.openstack import VOLUME
from bob.errors import Permanent, PreflightRefused, UsageError
from bob.keys import ARRAY_SECTIONS
from bob.operations.kind import Kind
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import Api
from bob.state.view import ClusterView
from bob.storage import tiers
from bob.storage.cephfs import FileSystem
from bob.tiers import steps
from bob.waiting import Deadline


class Close(Once):
    """Delete the tier's types. Cinder refuses that once a volume has one."""

    name = "close"
    title = "Check that it is empty, and delete its volume types"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        if not steps.has_cinder(context):
            return
        api, pool = Api(context), tiers.read(context.consul).pool(context.target)
        types = {each["name"]: each["id"] for each in steps.own_types(api, context.target)}
        volumes = api.listed(VOLUME, "/volumes/detail", "volumes", all_tenants=1)
        if used := [e for e in volumes if tiers.pool_of(e) == pool or e["volume_type"] in types]:
            raise Permanent(
                f"{len(used)} volumes are on it, like {used[0]['id']}: delete them, or move them "
                "with bob vm disk move"
            )
        for each in types.values():
            api.delete(VOLUME, f"/types/{each}")

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        steps.Types().run(context, deadline)


class Forget(Once):
    """Remove the tier from the record. The hosts then unmount an export."""

    name = "forget"
    title = "Stop Cinder's back end"
    final = True

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        tiers.change(context.records, lambda now: now.having(context.target, None))
        steps.publish(context)
        context.records.put(ARRAY_SECTIONS + context.target, None)


class RemoveTier(Kind):
    """Remove the tier that the target names."""

    name = "remove-tier"
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (steps.SCOPE,)

    def check(self, request: Request, view: ClusterView) -> None:
        if request.target not in (known := tiers.of_view(view)).tiers:
            raise UsageError(f"no tier {request.target} was added", cure="bob storage tier ls")
        if request.target == known.primary and view.services.keys() & {"compute", "glance"}:
            raise PreflightRefused(f"{request.target} holds the cloud's VMs and images")
        if request.target != known.primary and "cinder" not in view.services:
            raise PreflightRefused(
                "only Cinder knows whether it is empty", cure="bob deploy cinder"
            )

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Close(), Forget(), *[FileSystem()] * (request.target == tiers.SHARE))


KIND = RemoveTier()
