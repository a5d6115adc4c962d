"""Projects, their members and quotas, and what they can launch."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass

from bob.census.vms import Vms
from bob.clients.openstack import IDENTITY, IMAGE, NETWORK, Client
from bob.identity import departments, grants
from bob.projects.naming import DEFAULT


@dataclass(frozen=True)
class Project:
    """A Keystone project. `department` is its domain, or empty for the default domain."""

    id: str
    name: str
    department: str
    members: list[str]
    department_id: str = DEFAULT

    @property
    def full_name(self) -> str:
        """Its name, as DEPARTMENT/PROJECT if it is in a department."""
        return f"{self.department}/{self.name}" if self.department else self.name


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


@dataclass(frozen=True, order=True)
class Image:
    """A disk image or an ISO. `size` is in bytes, and `project` is its owner's id."""

    name: str
    id: str
    status: str
    format: str
    size: int
    project: str
    public: bool


def read(api: Client) -> dict[str, Project]:
    """Return all projects except `service`, keyed by id and sorted by name."""
    domains = {each["id"]: each["name"] for each in api.listed(IDENTITY, "/domains", "domains")}
    members = defaultdict(set)
    for each in grants.read_all(api):
        members[each.scope].add(each.actor.name)
    domains[DEFAULT] = ""
    return {
        p["id"]: Project(
            p["id"], p["name"], domains[p["domain_id"]], sorted(members[p["id"]]), p["domain_id"]
        )
        for p in sorted(api.listed(IDENTITY, "/projects", "projects"), key=lambda p: p["name"])
        if p["name"] != "service"
    }


def quota(
    api: Client, project: str, vms: Vms, *, volumes: bool, department: str = DEFAULT
) -> Quota:
    """Return a project's quota. Disk usage is counted as in `bob project ls`."""
    used, limits = departments.project_quota(api, project, volumes=volumes)
    used["disk"] += sum(
        vm.disk for vm in vms.ordered if vm.project == project and not vm.from_volume
    )
    if "disk" in departments.quota_of(api, department):
        used["disk"] += departments.image_gibibytes(api, project)
    return Quota(used, limits)


def launchable(api: Client, project: str) -> dict[str, list[str]]:
    """Return the names of the images and networks that a project can use."""
    networks = api.listed(NETWORK, "/networks", "networks")
    usable = (each for each in networks if each["shared"] or each["project_id"] == project)
    return {
        "image": sorted({e.name for e in images(api, project) if e.name and e.status == "active"}),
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


def images(api: Client, project: str) -> list[Image]:
    """List the images that a project can use, or with "" all, by name and without snapshots."""
    queries = (
        ({"visibility": "public"}, {"owner": project}) if project else ({"visibility": "all"},)
    )
    found = {
        Image(
            e["name"] or "",
            e["id"],
            e["status"],
            e["disk_format"] or "",
            e["size"] or 0,
            e["owner"] or "",
            e["visibility"] == "public",
        )
        for query in queries
        for e in api.listed(IMAGE, "/images", "images", limit=500, **query)
        if "instance_uuid" not in e
    }
    return sorted(found)


def place_names(known: Mapping[str, Project]) -> dict[str, str]:
    """Return the names of projects and of their departments by id."""
    found = {each.department_id: each.department for each in known.values()}
    return found | {ident: each.full_name for ident, each in known.items()}
