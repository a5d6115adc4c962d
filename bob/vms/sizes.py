"""Chooses the flavor for a VM size, and checks the project's quota."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bob.cloud import access, defaults
from bob.cloud.defaults import Cloud, Size
from bob.errors import Permanent, UsageError
from bob.identity import departments
from bob.identity.accounts import DEFAULT
from bob.vms import machines

RAISE = "Remove a VM, or ask the operator for more: bob project set --help"


def of_flavor(flavor: Any) -> Size:
    """Return the size of a Nova flavor."""
    return Size(flavor.vcpus, flavor.ram, flavor.disk)


def flavor_for(cloud: Cloud, size: Size, specs: Mapping[str, str]) -> Any:
    """Return an exact flavor for an admin, who can create it; else the smallest that fits."""
    if access.is_admin(cloud):
        return defaults.ensure_size(cloud, size, specs=specs)
    known = [each for each in cloud.compute.flavors(details=True) if each.extra_specs == specs]
    known.sort(key=lambda each: (each.ram, each.vcpus, each.disk))
    for each in known:
        if each.vcpus >= size.cores and each.ram >= size.memory and each.disk >= size.disk:
            return each
    wanted = " with ".join([str(size), *(f"{key}={value}" for key, value in specs.items())])
    raise UsageError(
        f"no flavor offers {wanted}",
        cure=f"Available: {'; '.join(str(of_flavor(each)) for each in known) or 'none'}. "
        "The operator can add one: openstack flavor create",
    )


def check_quota(cloud: Cloud, more: Size) -> None:
    """Raise `Permanent` if `more` would exceed the quota of a member's project.

    OpenStack counts only volumes against the disk quota, so root disks are added here.
    """
    if access.is_admin(cloud):
        return
    nova = cloud.compute.get_limits().absolute
    limits = {
        "cores": (more.cores, nova.total_cores_used, nova.total_cores),
        "MiB of memory": (more.memory, nova.total_ram_used, nova.total_ram),
    }
    if more.disk > 0 and access.has(cloud, access.VOLUMES):
        cinder = cloud.block_storage.get_limits().absolute
        used = cinder.total_gigabytes_used + root_disks(machines.servers(cloud))
        token = access.token(cloud)
        used += counted_images(cloud, token.project_id, token.project_domain_id)
        limits["GiB of disk"] = more.disk, used, cinder.max_total_volume_gigabytes
    for unit, (wanted, used, limit) in limits.items():
        if wanted > 0 and 0 <= limit < used + wanted:
            raise Permanent(
                f"the project's quota is {limit} {unit}: {used} in use, {wanted} more requested",
                cure=RAISE,
            )


def images_count(cloud: Cloud, domain: str) -> bool:
    """Return whether images count towards disk quotas: only in a department that has one."""
    if domain == DEFAULT:
        return False
    found = cloud.identity.get(f"/domains/{domain}", raise_exc=True).json()["domain"]
    return "disk" in departments.quota_in(found)


def counted_images(cloud: Cloud, project: str, domain: str) -> int:
    """Return the GiB of a project's images and VM snapshots, if they count."""
    if not images_count(cloud, domain):
        return 0
    found = (
        cloud.image.images(owner=project, visibility="all", is_hidden=e) for e in (False, True)
    )
    return -(-sum(int(image.size or 0) for each in found for image in each) // 2**30)


def check_image(cloud: Cloud, gibibytes: int) -> None:
    """Raise `Permanent` if a member's new image or snapshot would exceed the quota."""
    if not access.is_admin(cloud) and images_count(cloud, access.token(cloud).project_domain_id):
        check_quota(cloud, Size(0, 0, gibibytes))


def root_disks(servers: list[Any]) -> int:
    """Return the total GB of the root disks that are not volumes."""
    return sum(machines.size_of(each).disk for each in servers if (each.image or {}).get("id"))
