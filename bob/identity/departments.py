"""Department quotas, which limit the sum of the project quotas that OpenStack enforces.

OpenStack counts neither root disks nor images towards a quota, so Bob reports that excess.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from bob.clients.openstack import COMPUTE, IDENTITY, IMAGE, NETWORK, VOLUME, Client, Json
from bob.errors import UsageError
from bob.identity import accounts, tags
from bob.identity.accounts import DEFAULT

QUOTA = "bob_quota"
UNITS = {
    "cores": "cores",
    "memory": "GiB of memory",
    "disk": "GiB of disk",
    "addresses": "floating IPs",
}
DEFAULT_QUOTA = {"cores": 16, "memory": 32 * 1024, "disk": 500, "addresses": 10}  # of a project
Limits = dict[str, int]


@dataclass(frozen=True)
class Department:
    """A department's quota, the sum of its projects' quotas, and their use.

    Memory is in MiB and disk in GiB. -1 means unlimited.
    """

    id: str
    name: str
    quota: Limits
    allotted: Limits
    used: Limits

    @property
    def excess(self) -> str:
        """What it uses beyond its quota, like "5 GiB of disk", or ""."""
        over = {name: self.used.get(name, 0) - limit for name, limit in self.quota.items()}
        return described({name: amount for name, amount in over.items() if amount > 0})


def described(limits: Mapping[str, int]) -> str:
    """Format limits like "8 cores, 16 GiB of memory"."""
    amounts = ((name, n / 1024 if name == "memory" else n) for name, n in limits.items())
    return ", ".join(f"{number:.12g} {UNITS[name]}" for name, number in amounts)


def domains(api: Client) -> list[Json]:
    """List the departments' domains by name."""
    found = (e for e in accounts.domains(api) if e["id"] != DEFAULT and not accounts.servers_of(e))
    return sorted(found, key=lambda each: each["name"])


def find(api: Client, name: str) -> Json:
    """Return a department's domain by name or id, or raise `UsageError`."""
    for each in domains(api):
        if name.lower() in (each["name"].lower(), each["id"]):
            return each
    cure = "Create it with its first project: bob project add NAME --department NAME"
    raise UsageError(f"there is no department {name!r}", cure=cure)


def project_quota(api: Client, project: str, *, volumes: bool) -> tuple[Limits, Limits]:
    """Return a project's use and limits as OpenStack counts them."""
    path, disk = f"/os-quota-sets/{project}", {"in_use": 0, "limit": -1}
    nova = api.ask(COMPUTE, "GET", f"{path}/detail")["quota_set"]
    if volumes:
        disk = api.ask(VOLUME, "GET", path, query={"usage": "true"})["quota_set"]["gigabytes"]
    floating = api.ask(NETWORK, "GET", f"/quotas/{project}/details")["quota"]["floatingip"]
    addresses = floating | {"in_use": floating["used"]}
    found = {"cores": nova["cores"], "memory": nova["ram"], "disk": disk, "addresses": addresses}
    return {n: e["in_use"] for n, e in found.items()}, {n: e["limit"] for n, e in found.items()}


def image_gibibytes(api: Client, project: str) -> int:
    """Return the size of a project's images and VM snapshots, rounded up."""
    query: dict[str, str | int] = {"owner": project, "visibility": "all", "limit": 500}
    found = (
        api.listed(IMAGE, "/images", "images", os_hidden=e, **query) for e in ("false", "true")
    )
    return -(-sum(int(image["size"] or 0) for each in found for image in each) // 2**30)


def _quotas(api: Client, domain: str) -> dict[str, tuple[Limits, Limits]]:
    volumes, found = VOLUME in api.service_types(), {}
    for each in api.listed(IDENTITY, "/projects", "projects", domain_id=domain):
        used, limits = project_quota(api, each["id"], volumes=volumes)
        found[each["id"]] = used, limits if volumes else limits | {"disk": 0}
    return found


def read(api: Client, domain: Json) -> Department:
    """Add up a department's projects. Costs six requests for each."""
    quotas, used = _quotas(api, domain["id"]), Counter(dict.fromkeys(UNITS, 0))
    for project, (own, _) in quotas.items():
        servers = api.listed(
            COMPUTE, "/servers/detail", "servers", all_tenants=1, project_id=project
        )
        used.update(own)
        used["disk"] += image_gibibytes(api, project)
        used["disk"] += sum(
            e["flavor"]["disk"] * bool(e["image"]) + e["flavor"]["ephemeral"] for e in servers
        )
    limits = {name: [each[name] for _, each in quotas.values()] for name in UNITS}
    allotted = {name: -1 if -1 in each else sum(each) for name, each in limits.items()}
    return Department(domain["id"], domain["name"], quota_in(domain), allotted, dict(used))


def refuse_share(
    quota: Limits,
    projects: Mapping[str, tuple[Limits, Limits]],
    project: str,
    new: Mapping[str, int],
) -> None:
    """Raise `UsageError` if a project's raised limits do not fit into its department's. Pure.

    `projects` has their use and limits. One that uses more than its limit counts with its use, so
    lowering a quota frees nothing that is in use.
    """
    for name in sorted(quota.keys() & new.keys()):
        before = projects[project][1][name] if project in projects else 0
        taken = sum(
            max(u[name], limits[name]) for p, (u, limits) in projects.items() if p != project
        )
        if new[name] > max(before, left := max(0, quota[name] - taken)):
            raise UsageError(
                f"the department's quota leaves only {described({name: left})} for this project",
                cure=f"Give a smaller --{name}, lower another project's, or: bob department set",
            )


def check_share(api: Client, domain: str, project: str, new: Mapping[str, int]) -> None:
    """Read a department's quotas, and apply `refuse_share`. A new `project` has the id ""."""
    if quota := quota_of(api, domain):
        refuse_share(quota, _quotas(api, domain), project, new)


def quota_in(domain: Json) -> Limits:
    """Return the quota that is stored in a domain."""
    found = tags.read(domain, QUOTA)
    return {name: int(found[name]) for name in UNITS if name in found}


def quota_of(api: Client, domain: str) -> Limits:
    """Return a department's quota, which is empty if it has none."""
    if domain == DEFAULT:
        return {}
    return quota_in(api.ask(IDENTITY, "GET", f"/domains/{domain}")["domain"])


def check_quota(department: Department, quota: Limits) -> None:
    """Raise `UsageError` if a department's projects have more than a new quota. Pure."""
    for name, limit in quota.items():
        if not 0 <= (given := department.allotted[name]) <= limit:
            amount = described({name: given}) if given > 0 else f"unlimited {name}"
            raise UsageError(
                f"the projects of {department.name} have quotas of {amount}",
                cure="Lower them first: bob project set",
            )


def set_quota(api: Client, domain: str, quota: Limits) -> None:
    """Replace a department's quota."""
    tags.store(api, domain, QUOTA, quota)
