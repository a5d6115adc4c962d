"""Sets a host group's `hosts` and `projects`. Without hosts, it deletes the group."""

from __future__ import annotations

from collections.abc import Collection
from http import HTTPStatus

from bob.clients.openstack import COMPUTE, PLACEMENT, Client, Json
from bob.cloud import host_groups
from bob.cloud.defaults import SIZES
from bob.errors import Permanent, Temporary, UsageError
from bob.keys import CLOUD_AUDIT_KEY
from bob.operations.kind import Kind
from bob.operations.once import Once
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.projects.api import Api
from bob.services.catalogue import own_catalogue
from bob.services.jobs import is_current
from bob.services.specs import parse_spec
from bob.state.view import ClusterView
from bob.waiting import Deadline
from computeha.evacuation.nova import host_name

EXISTS = (HTTPStatus.CONFLICT,)


def _aggregate(api: Client, name: str) -> Json:
    for each in api.listed(COMPUTE, "/os-aggregates", "aggregates"):
        if each["name"] == name:
            return each
    made = api.ask(COMPUTE, "POST", "/os-aggregates", {"aggregate": {"name": name}})
    return {**made["aggregate"], "hosts": [], "metadata": {}}


def _set_trait(api: Client, provider: str, trait: str, *, present: bool) -> None:
    found = api.ask(PLACEMENT, "GET", path := f"/resource_providers/{provider}/traits")
    if present != (trait in found["traits"]):
        body = found | {"traits": sorted({*found["traits"]} ^ {trait})}
        if not api.ask(PLACEMENT, "PUT", path, body, accept=EXISTS):
            raise Temporary("Nova changed a host at the same time")


def _offer_flavors(api: Client, name: str) -> None:
    """Create the default sizes for the group, since members cannot create flavors."""
    specs = {"extra_specs": host_groups.specs(name)}
    for title, size in SIZES.items():
        ident = f"{title}.{name}"
        sizes = {"vcpus": size.cores, "ram": size.memory, "disk": size.disk}
        flavor = {"flavor": {"id": ident, "name": ident, **sizes}}
        api.ask(COMPUTE, "POST", "/flavors", flavor, accept=EXISTS)
        missing = (HTTPStatus.NOT_FOUND,)  # an operator's own flavor has that name
        api.ask(COMPUTE, "POST", f"/flavors/{ident}/os-extra_specs", specs, accept=missing)


def converge(api: Client, name: str, hosts: Collection[str], projects: Collection[str]) -> None:
    """Bring a group to this state. New hosts join first, so that a failover always has one."""
    services = api.listed(COMPUTE, "/os-services", "services", binary="nova-compute")
    in_nova = {host_name(each["host"]): each["host"] for each in services}
    listed = api.listed(PLACEMENT, "/resource_providers", "resource_providers")
    providers = {host_name(each["name"]): each["uuid"] for each in listed}
    if unknown := sorted({*hosts} - (in_nova.keys() & providers.keys())):
        raise Permanent(f"Nova does not know {', '.join(unknown)} yet")
    found, trait = _aggregate(api, name), host_groups.trait(name)
    path, before = f"/os-aggregates/{found['id']}", {host_name(e): e for e in found["hosts"]}

    def act(verb: str, **arguments: object) -> None:
        api.ask(COMPUTE, "POST", f"{path}/action", {verb: arguments})

    act("set_metadata", metadata={host_groups.MARK: trait})
    api.ask(PLACEMENT, "PUT", f"/traits/{trait}")
    for host in hosts:
        if host not in before:
            act("add_host", host=in_nova[host])
        _set_trait(api, providers[host], trait, present=True)
    old = dict.fromkeys(key for key in found["metadata"] if key.startswith(host_groups.TENANT))
    act("set_metadata", metadata=old | {f"{host_groups.TENANT}_{each}": each for each in projects})
    for host in before.keys() - hosts:
        if host in providers:
            _set_trait(api, providers[host], trait, present=False)
        act("remove_host", host=before[host])
    if hosts:
        _offer_flavors(api, name)
        return
    for flavor in api.listed(COMPUTE, "/flavors/detail", "flavors"):
        if host_groups.named_in(flavor["extra_specs"]) == name:
            api.delete(COMPUTE, f"/flavors/{flavor['id']}")
    api.delete(PLACEMENT, f"/traits/{trait}")
    api.delete(COMPUTE, path)


class Converge(Once):
    """Changes the group in Nova and Placement, and requests a new audit of failover capacity."""

    name = "group"
    title = "Update the aggregate, the hosts' traits and the flavors"

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        params = context.request.params
        converge(Api(context), context.target, params["hosts"], params["projects"])
        context.records.put(CLOUD_AUDIT_KEY, None)


class SetHostGroup(Kind):
    """Creates, changes or deletes the host group that is its target. It moves no VM."""

    name = "host-group"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (f"host-group/{request.target}",)

    def check(self, request: Request, view: ClusterView) -> None:
        if "nova" not in view.services:
            raise UsageError("this cluster has no cloud", cure="Deploy one: bob deploy cloud")
        computes = {node.name for node in view.cluster.nodes if "compute" in node.roles}
        if unknown := sorted({*request.params["hosts"]} - computes):
            raise UsageError(f"there is no compute host {unknown[0]!r}", cure="See: bob status")
        nova = parse_spec(view.services["nova"])
        if request.params["projects"] and not is_current(own_catalogue(), "nova", nova):
            cure = "Update its configuration: bob deploy nova"
            raise UsageError("Nova would not keep the projects on these hosts", cure=cure)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (Converge(),)


KIND = SetHostGroup()
