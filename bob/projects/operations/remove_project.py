"""`bob project rm`. The target is the project's id."""

from __future__ import annotations

from collections.abc import Iterable
from http import HTTPStatus

from bob.approvals import store as tickets
from bob.clients.openstack import IDENTITY, Json
from bob.errors import Permanent
from bob.operations.kind import DATA_LOSS, Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.project_services.s3 import accounts
from bob.projects.api import Api
from bob.projects.naming import RESERVED
from bob.projects.purge import purge, purge_services
from bob.state.view import ClusterView
from bob.storage import record
from bob.storage.optional import GATEWAY
from bob.waiting import Deadline


def _project(api: Api, ident: str) -> Json:
    found = api.ask(IDENTITY, "GET", f"/projects/{ident}", accept=(HTTPStatus.NOT_FOUND,))
    return dict(found.get("project", {}))


class Purge(Step[OperationContext]):
    """Purges the project, disabling it early so that members cannot create more resources."""

    name = "purge"
    title = "Delete the project with its VMs, volumes, images and networks"
    timeout = 600.0

    def probe(self, context: OperationContext) -> Probe:
        if _project(Api(context), context.target):
            return needed("it exists")
        waiting = tickets.pending(context.consul, context.target)
        return needed("it has pending requests") if waiting else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        api = Api(context)
        if project := _project(api, context.target):
            if project["name"] in RESERVED and project["domain_id"] == "default":
                raise Permanent(f"the cloud needs the project {project['name']}")
            deployed = purge_services(api, context, context.target, deadline)
            _enable(api, context.target, False)
            if (ceph := record.find(context)) and GATEWAY in ceph.services:
                context.say("deleting its buckets")
                accounts.remove(context.records, context.target)
            purge(api, context.target, deadline, context.say, deployed)
        tickets.refuse_orphans(context.consul, context.target)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Re-enable the project with whatever is left in it."""
        _enable(Api(context), context.target, True)


def _enable(api: Api, ident: str, enabled: bool) -> None:
    body = {"project": {"enabled": enabled}}
    api.ask(IDENTITY, "PATCH", f"/projects/{ident}", body, accept=(HTTPStatus.NOT_FOUND,))


class RemoveProject(Kind):
    """The operation that removes a project. The parameter `holds` describes its data, if any."""

    name = "remove-project"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (f"project/{request.target}",)

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if holds := request.params.get("holds"):
            yield SafetyCheck(DATA_LOSS, f"the project still has {holds}")

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Purge(),)


KIND = RemoveProject()
