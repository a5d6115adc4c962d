"""Removes an environment that has expired or is marked for removal. Parameter: its `id`."""

from __future__ import annotations

import time

from bob.approvals import store as tickets
from bob.clients.openstack import COMPUTE
from bob.environments import record, resources
from bob.keys import ENVIRONMENTS
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.projects.api import Api
from bob.projects.purge import purge, purge_services
from bob.state.view import ClusterView
from bob.waiting import Deadline


def _due(context: OperationContext) -> record.Environment | None:
    known = record.read(context.consul, context.target, context.request.params["id"])
    return known if known and known.is_over(time.time()) else None


class Remove(Step[OperationContext]):
    """Deletes the environment's resources, and then its record.

    An extension stored before the environment is marked `removing` cancels the removal.
    """

    name = "remove"
    title = "Delete the environment's project with all that it owns"
    timeout = 600.0

    def probe(self, context: OperationContext) -> Probe:
        return needed("it exists") if _due(context) else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        if known := _due(context):
            record.update(context.records, known, lambda e: {"removing": e.is_over(time.time())})
        if (known := _due(context)) and known.removing:
            api = Api(context)
            if project := resources.project_id(api, known):
                deployed = purge_services(api, context, project, deadline)
                purge(api, project, deadline, context.say, deployed)
                tickets.refuse_orphans(context.consul, project)
            api.delete(COMPUTE, f"/flavors/{known.label}")
            api.delete(COMPUTE, f"/os-keypairs/{known.label}")
            context.records.put(ENVIRONMENTS + known.name, None)


class RemoveEnvironment(Kind):
    """The operation that removes an environment. If it fails, the duty resubmits it."""

    name = "remove-env"
    rolls_back = True

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (f"env/{request.target}",)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Remove(),)


KIND = RemoveEnvironment()
