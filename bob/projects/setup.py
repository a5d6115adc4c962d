"""Creates a project with its quota and a private network behind a router. A rerun resumes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from ipaddress import IPv4Network
from typing import Any

from bob.cloud import access, defaults, guest, networks
from bob.cloud.connection import in_project, light_client
from bob.cloud.defaults import Cloud
from bob.cloud.networks import PROJECT_TAG, Network
from bob.errors import Temporary, UsageError
from bob.identity import accounts, departments, grants
from bob.identity.departments import DEFAULT_QUOTA as DEFAULT_QUOTA
from bob.project_services.s3 import buckets
from bob.project_services.tenant import Tenant
from bob.projects import naming
from bob.vms import machines, sizes

UNFINISHED = "bob-new"  # tags a project until its quota is set
SPARE_PORTS = 10  # for the router, DHCP and additional NICs
SUBNETS = tuple(map(IPv4Network, ("172.30.0.0/22", "10.254.0.0/22", "192.168.252.0/22")))


check_name = naming.check_project


def ensure(
    cloud: Cloud,
    name: str,
    department: str,
    quota: Mapping[str, int],
    outside: Network,
    *,
    software_checksums: bool,
) -> Any:
    """Create or update a project, and return it. `outside` provides its floating IPs.

    An existing project keeps any limit that `quota` omits.
    """
    check_name(name)
    naming.check("department", department or naming.DEFAULT)
    keystone = cloud.identity
    project = naming.lookup(cloud, keystone.projects(), name, department)
    if project is None:
        if outside.site_dhcp:
            raise UsageError(
                f"a project's router needs a network with an address range, unlike {outside.name}",
                cure="Choose one: bob project add NAME --network NAME",
            )
        networks.check_addresses(cloud, outside, 1)
        domain = _department(cloud, department, {**DEFAULT_QUOTA, **quota})
        project = keystone.create_project(name=name, domain_id=domain, tags=[UNFINISHED])
    new = UNFINISHED in project.tags
    set_quota(cloud, project, {**DEFAULT_QUOTA, **quota} if new else quota)
    if new:
        keystone.update_project(project, tags=[])
    with in_project(cloud, project.id) as inside:
        defaults.ensure_group(inside)
        _ensure_network(inside, f"{project.name}-net", outside, software_checksums)
    return project


def _department(cloud: Cloud, name: str, quota: Mapping[str, int]) -> str:
    """Find or create the department of a new project. Raises `UsageError` if it does not fit."""
    if (domain := naming.department_id(cloud, name)) == naming.DEFAULT:
        return domain
    if name.lower() in accounts.directories(api := light_client(cloud)):
        raise UsageError(f"{name} is a directory", cure="Give the department another name.")
    if domain:
        departments.check_share(api, domain, "", quota)
        return domain
    domain = cloud.identity.create_domain(name=name).id
    with suppress(Temporary):  # an auditor's directory is down, and the robot will retry
        grants.extend_auditors(api)
    return str(domain)


def set_quota(cloud: Cloud, project: Any, quota: Mapping[str, int]) -> None:
    """Set the given limits, leaving VM and volume counts unlimited. `memory` is in MiB.

    Raises `UsageError` if they exceed the department's quota.
    """
    if quota and project.domain_id != naming.DEFAULT:
        departments.check_share(light_client(cloud), project.domain_id, project.id, quota)
    nova: dict[str, Any] = {"cores": quota["cores"], "instances": -1} if "cores" in quota else {}
    if nova := nova | ({"ram": quota["memory"]} if "memory" in quota else {}):
        cloud.compute.update_quota_set(project.id, **nova)
    if "disk" in quota and access.has(cloud, access.VOLUMES):
        cloud.block_storage.update_quota_set(
            project.id, gigabytes=quota["disk"], volumes=-1, snapshots=-1
        )
    if "addresses" in quota:
        count = quota["addresses"]
        cloud.network.update_quota(
            project.id,
            floating_ips=count,
            ports=2 * count + SPARE_PORTS,
            security_groups=100,
            security_group_rules=1000,
        )


def _ensure_network(cloud: Cloud, name: str, outside: Network, software_checksums: bool) -> None:
    neutron, own = cloud.network, {"project_id": cloud.current_project_id, "name": name}
    network = next(neutron.networks(**own), None) or neutron.create_network(**own)
    if PROJECT_TAG in network.tags:
        return
    taken = [each.subnet for each in networks.listed(cloud) if each.subnet]
    cidr = next((each for each in SUBNETS if not any(map(each.overlaps, taken))), "100.64.0.0/22")
    subnet = next(neutron.subnets(network_id=network.id), None) or neutron.create_subnet(
        network_id=network.id, ip_version=4, cidr=str(cidr), **own
    )
    gateway = {} if outside.site_dhcp else {"external_gateway_info": {"network_id": outside.id}}
    router = next(neutron.routers(**own), None) or neutron.create_router(**own, **gateway)
    if not any(neutron.ports(device_id=router.id, network_id=network.id)):
        neutron.add_interface_to_router(router, subnet=subnet.id)
    neutron.set_tags(network, [PROJECT_TAG, *([guest.FINISHED] if software_checksums else [])])


def row(cloud: Cloud, project: Any) -> dict[str, Any]:
    """Return a project's usage and quota; -1 means unlimited."""
    servers = machines.servers(cloud, project_id=project.id)
    nova = cloud.compute.get_quota_set(project.id)
    volumes = {"in_use": 0, "limit": -1}
    if access.has(cloud, access.VOLUMES):
        answer = cloud.block_storage.get(f"/os-quota-sets/{project.id}?usage=true")
        volumes = answer.json()["quota_set"]["gigabytes"]
    return {
        "name": project.name,
        "id": project.id,
        "department": naming.departments(cloud)[project.domain_id],
        "vms": len(servers),
        "used": {
            "cores": sum(machines.size_of(each).cores for each in servers),
            "memory": sum(machines.size_of(each).memory for each in servers),
            "disk": sizes.root_disks(servers)
            + volumes["in_use"]
            + sizes.counted_images(cloud, project.id, project.domain_id),
            "addresses": len(list(cloud.network.ips(project_id=project.id))),
        },
        "quota": {
            "cores": nova.cores,
            "memory": nova.ram,
            "disk": volumes["limit"],
            "addresses": cloud.network.get_quota(project.id).floating_ips,
        },
    }


def holdings(
    cloud: Cloud, project: Any, *, s3: bool = False, clusters: Iterable[object] = ()
) -> str:
    """Summarize a project's data, e.g. "VMs (2), images (1)"; return "" if it has none.

    `s3` says whether S3 is deployed: the catalog in a cached token may be outdated.
    """
    images = cloud.image.images
    found = {
        "Kubernetes clusters": [*clusters],
        "VMs": machines.servers(cloud, project_id=project.id),
        "images": [
            each
            for hidden in (False, True)
            for each in images(owner=project.id, visibility="all", is_hidden=hidden)
        ],
    }
    if access.has(cloud, access.VOLUMES):
        found["volumes"] = list(
            cloud.block_storage.volumes(all_projects=True, project_id=project.id)
        )
    if s3:
        found["buckets"] = ["unknown"]  # a disabled project allows no login
        if project.is_enabled:
            with in_project(cloud, project.id) as inside:
                found["buckets"] = buckets.listed(Tenant(light_client(inside), project.id))
    return ", ".join(f"{kind} ({len(items)})" for kind, items in found.items() if items)
