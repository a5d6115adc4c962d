"""Manages an environment's OpenStack resources. All functions are idempotent."""

from __future__ import annotations

from collections.abc import Callable
from http import HTTPStatus

from bob.clients.consul import Consul
from bob.clients.openstack import COMPUTE, IDENTITY, NETWORK, Json
from bob.cloud.defaults import SHIPPED_QUOTA
from bob.cloud.room import failed_build
from bob.environments import decide
from bob.environments.record import Environment
from bob.project_services import features
from bob.project_services.tenant import Tenant
from bob.projects.api import Api
from bob.projects.purge import SERVERS, is_deleting
from bob.waiting import Deadline, wait_for

EXISTS = (HTTPStatus.CONFLICT,)
LOOK_SECONDS = 1.5
AT_ONCE = 8


def project_id(api: Api, known: Environment) -> str:
    """Return the id of the environment's project, or "". Matches by tag, never by name."""
    found = api.listed(IDENTITY, "/projects", "projects", tags=known.label)
    return next((each["id"] for each in found if known.label in each["tags"]), "")


def ensure_project(api: Api, known: Environment) -> str:
    """Create the project, quota, flavor, keypair and security group rules; return its id."""
    new = {"name": known.project, "domain_id": "default", "tags": [known.label]}
    project = project_id(api, known)
    project = project or api.ask(IDENTITY, "POST", "/projects", {"project": new})["project"]["id"]
    api.join(project)
    unlimited = {"quota_set": dict.fromkeys(SHIPPED_QUOTA, -1)}
    api.ask(COMPUTE, "PUT", f"/os-quota-sets/{project}", unlimited)
    flavor = {"id": known.label, "name": known.label, "os-flavor-access:is_public": False}
    api.ask(COMPUTE, "POST", "/flavors", {"flavor": flavor | known.flavor}, accept=EXISTS)
    key = {"name": known.label, "public_key": known.public_key}
    api.ask(COMPUTE, "POST", "/os-keypairs", {"keypair": key}, accept=EXISTS)
    (group,) = api.listed(
        NETWORK, "/security-groups", "security_groups", project_id=project, name="default"
    )
    for port in (None, 22, *known.ports):
        rule = {
            "security_group_id": group["id"],
            "project_id": project,
            "direction": "ingress",
            "protocol": "tcp" if port else "icmp",
            "port_range_min": port,
            "port_range_max": port,
        }
        body = {"security_group_rule": rule}
        api.ask(NETWORK, "POST", "/security-group-rules", body, accept=EXISTS)
    return project


def balance(api: Api, consul: Consul, project: str, count: int) -> None:
    """Make the VMs that `shrink` would keep the members of the environment's load balancers."""
    if features.LB in features.deployed(consul):
        from bob.project_services.balancers import changes, outage

        surplus = {each["id"] for each in decide.differences(SERVERS.owned(api, project), count)[1]}
        with outage.tolerated(consul, project):
            changes.follow(Tenant(api, project), lambda vm: vm not in surplus)


def shrink(api: Api, project: str, count: int, deadline: Deadline) -> None:
    """Delete the VMs numbered above `count`, duplicates, and those that never started."""

    def gone() -> bool:
        _, surplus = decide.differences(SERVERS.owned(api, project), count)
        for server in surplus:
            if not is_deleting(dict(server)):
                api.delete(COMPUTE, f"/servers/{server['id']}")
        return not surplus

    wait_for(gone, what="the VMs deleted", deadline=deadline.again(), interval=LOOK_SECONDS)


def grow(
    api: Api,
    known: Environment,
    project: str,
    count: int,
    deadline: Deadline,
    say: Callable[[str], None],
) -> None:
    """Create the missing VMs and wait until all run. Raises `Permanent` if one fails.

    `api` must be scoped to the project.
    """

    def complete() -> bool:
        servers = [s for s in SERVERS.owned(api, project) if decide.NUMBER in s["metadata"]]
        if failed := next(filter(decide.never_started, servers), None):
            raise failed_build(failed.get("fault"))
        missing, _ = decide.differences(servers, count)
        building = [each for each in servers if each["status"] == "BUILD"]
        say(f"{count - len(missing) - len(building)} of {count} VMs are running")
        # Nova spreads VMs only if each is placed before the next one is requested.
        placed = all(each.get("OS-EXT-SRV-ATTR:host") for each in building)
        if missing and placed and len(building) < AT_ONCE:
            api.ask(COMPUTE, "POST", "/servers", {"server": _request(known, missing[0])})
            deadline.renew()
        return not missing and not building

    wait_for(complete, what=f"{count} VMs running", deadline=deadline, interval=LOOK_SECONDS)


def _request(known: Environment, number: int) -> Json:
    image = known.images[(number - 1) % len(known.images)]
    return (
        known.server
        | image
        | {
            "name": known.vm_name(number),
            "flavorRef": known.label,
            "key_name": known.label,
            "metadata": {"backup": "off"} | image["metadata"] | {decide.NUMBER: str(number)},
        }
    )
