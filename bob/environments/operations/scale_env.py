"""`bob env add` and `bob env scale`. Parameters: the environment's `id`, and `count`."""

from __future__ import annotations

import time
from contextlib import suppress

from bob.environments import record, resources
from bob.errors import BobError, Permanent, UsageError
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.projects.api import Api
from bob.state.view import ClusterView
from bob.waiting import Deadline


def _known(context: OperationContext) -> record.Environment | None:
    return record.read(context.consul, context.target, context.request.params["id"])


class Scale(Step[OperationContext]):
    """Creates or deletes VMs to reach `count`, also replacing manually deleted ones."""

    name = "scale"
    title = "Create or delete VMs"
    timeout = 600.0

    def probe(self, context: OperationContext) -> Probe:
        known = _known(context)
        done = known and known.operation == context.operation.id
        return DONE if done else needed("the VMs have not been counted")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        known, count = _known(context), context.request.params["count"]
        if known is None or known.removing:
            raise Permanent(f"the environment {context.target} is being removed")
        _note(context, known)
        api = Api(context)
        project = resources.ensure_project(api, known)
        resources.balance(api, context.consul, project, count)
        resources.shrink(api, project, count, deadline)
        resources.grow(Api(context, known.project), known, project, count, deadline, context.say)
        resources.shrink(api, project, count, deadline)  # a former leader's request may be late
        resources.balance(api, context.consul, project, count)
        _note(context, known, count=count, operation=context.operation.id)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Shrink to the previous size, or mark an environment that never came up for removal."""
        if known := _known(context):
            _note(context, known, **({} if known.operation else {"removing": True}))
            api = Api(context)
            if known.operation and (project := resources.project_id(api, known)):
                resources.shrink(api, project, known.count, deadline)
                with suppress(BobError):  # Octavia may be why it failed
                    resources.balance(api, context.consul, project, known.count)


def _note(context: OperationContext, known: record.Environment, **changes: object) -> None:
    changes |= {"wanted": None, "scaled": time.time()}
    record.update(context.records, known, lambda _: changes)


class ScaleEnvironment(Kind):
    """The operation that scales an environment.

    Failures roll back, because a failed operation would block the removal at expiry.
    """

    name = "scale-env"
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (f"env/{request.target}",)

    def check(self, request: Request, view: ClusterView) -> None:
        if request.params.get("count") not in range(record.MOST + 1):
            raise UsageError(f"an environment has 0 to {record.MOST} VMs")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Scale(),)


KIND = ScaleEnvironment()
