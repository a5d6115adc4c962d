"""Projects, their members and quotas, and what they can launch."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass

from bob.census.vms import Vms
from bob.clients.openstack import COMPUTE, IDENTITY, IMAGE, NETWORK, VOLUME, Client
from bob.projects.naming import DEFAULT


@dataclass(frozen=True)
class Project:
    """A Keystone project. `department` is its domain, or empty for the default domain."""

    id: str
    name: str
    department: str
    members: list[str]


@dataclass(frozen=True)
class Quota:
    """Usage and limits of cores, memory (MiB), disk (GB) and addresses. -1 means unlimited."""

    used: dict[str, int]
    limits: dict[str, int]


@dataclass(frozen=True)
class Snapshot:
    """A VM snapshot. `created` is in ISO 8601 format."""

    id: str
    name: str
    created: str
    status: str


def read(api: Client) -> dict[str, Project]:
    """Return all projects except `service`, keyed by id and sorted by name."""
    domains = {each["id"]: each["name"] for each in api.listed(IDENTITY, "/domains", "domains")}
    members = defaultdict(set)
    for each in api.listed(IDENTITY, "/role_assignments", "role_assignments", include_names=1):
        if "user" in each and "project" in each["scope"] and each["role"]["name"] == "member":
            members[each["scope"]["project"]["id"]].add(each["user"]["name"])
    domains[DEFAULT] = ""
    return {
        p["id"]: Project(p["id"], p["name"], domains[p["domain_id"]], sorted(members[p["id"]]))
        for p in sorted(api.listed(IDENTITY, "/projects", "projects"), key=lambda p: p["name"])
        if p["name"] != "service"
    }


def quota(api: Client, project: str, vms: Vms, *, volumes: bool) -> Quota:
    """Return a project's quota. Disk usage includes root disks, as in `bob project ls`."""
    path, own = f"/os-quota-sets/{project}", [vm for vm in vms.ordered if vm.project == project]
    nova = api.ask(COMPUTE, "GET", f"{path}/detail")["quota_set"]
    disk = {"in_use": 0, "limit": -1}
    if volumes:
        disk = api.ask(VOLUME, "GET", path, query={"usage": "true"})["quota_set"]["gigabytes"]
    disk["in_use"] += sum(vm.disk for vm in own if not vm.from_volume)
    floating = api.ask(NETWORK, "GET", f"/quotas/{project}/details")["quota"]["floatingip"]
    addresses = floating | {"in_use": floating["used"]}
    found = {"cores": nova["cores"], "memory": nova["ram"], "disk": disk, "addresses": addresses}
    return Quota(*({name: e[key] for name, e in found.items()} for key in ("in_use", "limit")))


def launchable(api: Client, project: str) -> dict[str, list[str]]:
    """Return the names of the images and networks that a project can use."""
    images = (
        each
        for query in ({"visibility": "public"}, {"owner": project})
        for each in api.listed(IMAGE, "/images", "images", status="active", limit=500, **query)
        if each["name"] and each["disk_format"] != "iso" and "instance_uuid" not in each
    )
    networks = api.listed(NETWORK, "/networks", "networks")
    usable = (each for each in networks if each["shared"] or each["project_id"] == project)
    return {
        "image": sorted({each["name"] for each in images}),
        "network": sorted(each["name"] for each in usable if each["name"]),
    }


def snapshots(api: Client, project: str, vm: str) -> list[Snapshot]:
    """List a VM's snapshots, newest first.

    Filters by owner, because any project could tag its own image with the VM's id.
    """
    return [
        Snapshot(e["id"], (e["name"] or "").rpartition("@")[2], e["created_at"], e["status"])
        for e in api.listed(IMAGE, "/images", "images", owner=project, instance_uuid=vm)
    ]
