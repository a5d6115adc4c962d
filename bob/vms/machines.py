"""Lists, finds, describes and deletes VMs."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from bob.cloud import access, site_dhcp
from bob.cloud.defaults import Cloud, Size
from bob.errors import Permanent, UsageError
from bob.machine.programs import attempt
from bob.vms import nics
from bob.waiting import Deadline, wait_for

GONE_SECONDS = 600.0  # a VM that is still starting is deleted only once it has started
DELETIONS, RETRY_SECONDS = 12, 10.0  # Nova gives up a deletion if Neutron or Cinder fails over
IMAGE, USER = "bob-image", "bob-user"  # metadata: the VM may outlive its image
TPM = "bob-tpm"  # metadata, also for compute HA
# The login user of each distribution's cloud images, with a pattern for their names.
USERS = {
    "debian": "debian|buster|bullseye|bookworm|trixie|forky",
    "ubuntu": "ubuntu|(server|minimal)-cloudimg|bionic|focal|jammy|noble|resolute",
    "core": "coreos|flatcar",
    "fedora": "fedora",
    "rocky": "rocky(linux)?",
    "cirros": "cirros",
    "almalinux": "alma(linux)?",
    "cloud-user": r"centos|rhel|ol\d+u\d+",
    "alpine": "alpine",
    "arch": "arch(linux)?",
    "opensuse": "opensuse",
    "sles": "sles",
    "ec2-user": "amzn|al2023",
    "freebsd": "freebsd",
    "kali": "kali",
}


@dataclass(frozen=True)
class Machine:
    """A VM as shown to users. `host` is empty for a project member; `project` is an id."""

    id: str
    name: str
    state: str
    host: str
    address: str
    size: Size
    image: str
    user: str
    created: str
    fault: str = ""
    project: str = ""
    macs: tuple[str, ...] = ()
    ssh_port: int = 22


def title(image: Any) -> str:
    """Return an image's distribution and version, e.g. "Debian 12", or else its name."""
    distro, version = image.os_distro, image.os_version
    return f"{distro.capitalize()} {version}" if distro and version else str(image.name)


def properties(image: Any) -> Mapping[str, str]:
    """Return the image properties for which the SDK has no attribute."""
    return image.properties or {}


def user_of(image: Any) -> str:
    """Return an image's login user, or "" if unknown."""
    return str(image.os_admin_user or user_of_name(f"{image.os_distro or ''} {image.name}"))


def user_of_name(text: str) -> str:
    """Guess the login user from an image's name; return "" if unknown."""
    found = (
        u for u, words in USERS.items() if re.search(f"(?i)(?<![a-z])({words})(?![a-z])", text)
    )
    return next(found, "")


def size_of(server: Any) -> Size:
    """Return a server's size, from its flavor."""
    flavor = server.flavor or {}
    return Size(flavor.get("vcpus", 0), flavor.get("ram", 0), flavor.get("disk", 0))


def address_of(known: Sequence[Mapping[str, Any]], metadata: Mapping[str, str]) -> str:
    """Choose a VM's address: a floating IP, else a fixed IPv4 address, else its DHCP lease."""
    floating = [each["addr"] for each in known if each.get("OS-EXT-IPS:type") == "floating"]
    fixed = [each["addr"] for each in known if each.get("version") == 4]
    return str(next(iter((*floating, *fixed)), site_dhcp.noted_address(metadata)))


def described(cloud: Cloud | None, server: Any, images: Mapping[str, Any] | None = None) -> Machine:
    """Convert a Nova server to a `Machine`. Queries Glance unless given `images` by id."""
    ident, metadata = (server.image or {}).get("id"), server.metadata or {}
    image = (images or {}).get(ident or "")
    if ident and cloud and images is None:
        image = cloud.image.find_image(ident)
    known = [each for network in (server.addresses or {}).values() for each in network]
    states = {"ACTIVE": "runs", "BUILD": "starts", "SHUTOFF": "is off", "ERROR": "failed"}
    return Machine(
        id=server.id,
        name=server.name,
        state=states.get(server.status, str(server.status).lower()),
        host=server.compute_host or server.hypervisor_hostname or "",
        address=address_of(known, metadata),
        size=size_of(server),
        image=title(image) if image else metadata.get(IMAGE, ""),
        user=(image and user_of(image)) or metadata.get(USER, ""),
        created=server.created_at or "",
        fault=(getattr(server, "fault", None) or {}).get("message", ""),
        project=server.project_id or "",
        macs=tuple(filter(None, dict.fromkeys(a.get("OS-EXT-IPS-MAC:mac_addr") for a in known))),
    )


def servers(cloud: Cloud, **query: Any) -> list[Any]:
    """List Nova's servers, across all projects for an admin."""
    return list(cloud.compute.servers(all_projects=access.is_admin(cloud), **query))


def listed(cloud: Cloud, **query: Any) -> list[Machine]:
    """List the VMs, sorted by name."""
    images = {image.id: image for image in cloud.image.images()}
    return by_name([described(cloud, each, images) for each in servers(cloud, **query)])


def by_name(found: Sequence[Machine]) -> list[Machine]:
    """Sort VMs by name."""
    return sorted(found, key=lambda each: (*natural(each.name), each.id))


def natural(name: str) -> tuple[str, int]:
    """Return a sort key that puts vm2 before vm10."""
    stem = name.rstrip("0123456789")
    return stem, int(name[len(stem) :] or 0)


def find(cloud: Cloud, name: str) -> Any:
    """Return the server with this name or id, or raise `UsageError`."""
    known = {each.id: each.name for each in servers(cloud, details=False)}
    return cloud.compute.get_server(id_of(name, known))


def id_of(name: str, known: Mapping[str, str]) -> str:
    """Find a VM's id by its name or id; `known` has names by id. Raises `UsageError`."""
    found = [ident for ident in known if name in (known[ident], ident)]
    if len(found) == 1:
        return found[0]
    if found:
        ids = ", ".join(found)
        raise UsageError(f"{len(found)} VMs are named {name}", cure=f"Use one of the ids: {ids}")
    names = ", ".join(sorted(set(known.values()))) or "none"
    raise UsageError(f"there is no VM {name}", cure=f"Available: {names}")


def remove(cloud: Cloud, doomed: Sequence[Any]) -> None:
    """Delete VMs and wait; also remove their host keys and Bob's ports and floating IPs."""
    addresses = [described(cloud, each, {}).address for each in doomed]
    with nics.released(cloud, doomed):
        for server in doomed:
            cloud.compute.delete_server(server)
        _await_deletion(cloud, {each.id: each.name for each in doomed})
    for address in filter(None, addresses):
        forget(address)


def _await_deletion(cloud: Cloud, names: Mapping[str, str]) -> None:
    """Wait until these VMs are gone, and repeat a deletion that has left its VM in ERROR."""
    failures, pause = Counter[str](), Deadline(RETRY_SECONDS)

    def gone() -> bool:
        return names.keys().isdisjoint(each.id for each in servers(cloud, details=False))

    def retry() -> None:
        nonlocal pause
        if not pause.passed():
            return
        pause = Deadline(RETRY_SECONDS)
        for each in servers(cloud, status="ERROR"):
            if each.id in names and not each.task_state:
                failures[each.id] += 1
                if failures[each.id] >= DELETIONS:
                    raise Permanent(
                        f"Nova cannot delete {each.name}: {described(cloud, each, {}).fault}",
                        cure="See bob doctor, then delete it again.",
                    )
                cloud.compute.delete_server(each)

    what, cure = f"{', '.join(names.values())} deleted", "See: bob vm ls"
    wait_for(gone, what=what, deadline=GONE_SECONDS, interval=0.5, cure=cure, meanwhile=retry)


def forget(address: str) -> None:
    """Remove an address from known_hosts, since its next VM will have another host key."""
    attempt("ssh-keygen", "-R", address, seconds=30)
