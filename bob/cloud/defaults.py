"""A new cloud's default resources, so that users can launch a VM without knowing OpenStack.

These are a VM network, three flavors, a security group for SSH and ping, and an image. The
functions are idempotent: they create what is missing and preserve users' changes.
"""

from __future__ import annotations

import base64
import hashlib
import json
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import TYPE_CHECKING, Any

from bob import logs, units
from bob.cloud.sdk import Cloud as Cloud
from bob.errors import Permanent, UsageError
from bob.machine.caching import Say
from bob.provision.agents import BIN_DIR, BOB_UNIT
from bob.units import memory as memory
from bob.waiting import wait_for

if TYPE_CHECKING:
    from bob.clients.ssh import Host
    from inventory import Cluster


NETWORK = "lan"
PHYSICAL = "physnet1"  # the name of the users' physical network in Neutron's configuration
VIP_PORT = "bob-vip"
GROUP = "ssh-and-ping"
IMAGE = "Debian 13"
OWN_IMAGES = (IMAGE, "Debian 12")
UPLOAD_SECONDS = 900.0
LOOK_SECONDS = 1.0
IMPORT = "glance-direct"
HOST_SECONDS = 3600.0  # usually minutes; far longer with a slow mirror or a busy host
SHIPPED_NETWORK_QUOTA = {"ports": 500, "security_groups": 10, "security_group_rules": 100}
SHIPPED_QUOTA = {"instances": 10, "cores": 20, "ram": 51200}
SHIPPED_VOLUME_QUOTA = {"volumes": 10, "snapshots": 10, "gigabytes": 1000}
MEGABYTES = 1024  # per gigabyte of memory, as Nova counts


@dataclass(frozen=True)
class Size:
    """A VM's size: cores, memory in MiB and disk in GiB."""

    cores: int
    memory: int
    disk: int

    def __str__(self) -> str:
        cores = "1 core" if self.cores == 1 else f"{self.cores} cores"
        return f"{cores}, {memory(self.memory)}, {self.disk} GiB"


SIZES = {
    "small": Size(1, 2 * MEGABYTES, 10),
    "medium": Size(2, 4 * MEGABYTES, 20),
    "large": Size(4, 8 * MEGABYTES, 40),
}


@dataclass(frozen=True)
class Site:
    """The site's network. The addresses from `first` to `last` are for VMs."""

    network: IPv4Network
    first: IPv4Address
    last: IPv4Address
    gateway: IPv4Address | None = None
    nameservers: tuple[str, ...] = ()
    vip: IPv4Address | None = None

    @property
    def pools(self) -> list[dict[str, str]]:
        """The range minus the VIP, as Neutron allocation pools."""
        parts = [(self.first, self.last)]
        if self.vip and self.first <= self.vip <= self.last:
            parts = [(self.first, self.vip - 1), (self.vip + 1, self.last)]
        return [{"start": str(first), "end": str(last)} for first, last in parts if first <= last]


def site_of(
    cluster: Cluster, router: str = "", nameservers: tuple[str, ...] = (), vip: str = ""
) -> Site:
    """Derive the site network from the inventory; `router` is a host's default gateway.

    The first free address is reserved for the VIP. Raises `UsageError` if there is no range, or if
    it contains the router.
    """
    from inventory import NetworkName

    free, network = cluster.free_addresses, cluster.networks[NetworkName.MGMT].cidr
    if free is None:
        raise UsageError(
            f"no addresses of {network} are set aside for VMs",
            cure="Add a line like `free_addresses: "
            f"{network[-56]}-{network[-6]}` to cluster.yaml, then: bob apply -f cluster.yaml",
        )
    gateway = IPv4Address(router) if router else None
    if gateway and gateway in free:
        raise UsageError(
            f"free_addresses: {free} contains {gateway}, the gateway",
            cure="Change the range in cluster.yaml, then: bob apply -f cluster.yaml",
        )
    return Site(
        network=network,
        first=free.first + 1,
        last=free.last,
        gateway=gateway if gateway and gateway in network else None,
        nameservers=nameservers,
        vip=IPv4Address(vip) if vip and IPv4Address(vip) in network else None,
    )


def ensure(cloud: Cloud) -> None:
    """Set up the default quota, security group and flavors.

    Call this before creating the network: once that exists, callers skip this setup.
    """
    lift_quota(cloud)
    ensure_group(cloud)
    for name, size in SIZES.items():
        ensure_size(cloud, size, name)


def lift_quota(cloud: Cloud, *, volumes: bool = False) -> None:
    """Remove the current project's quotas, unless they differ from OpenStack's defaults.

    Nova otherwise allows ten VMs, however large the cloud. With any port quota, it also lists all
    of the project's ports for each new VM.
    """
    project = cloud.current_project_id
    quotas: list[tuple[Callable[..., object], Callable[..., object], Mapping[str, int]]] = [
        (cloud.network.get_quota, cloud.network.update_quota, SHIPPED_NETWORK_QUOTA),
        (cloud.compute.get_quota_set, cloud.compute.update_quota_set, SHIPPED_QUOTA),
    ]
    if volumes:
        cinder = cloud.block_storage
        quotas.append((cinder.get_quota_set, cinder.update_quota_set, SHIPPED_VOLUME_QUOTA))
    for read, update, shipped in quotas:
        now = read(project)
        if {name: getattr(now, name) for name in shipped} == shipped:
            update(project, **dict.fromkeys(shipped, -1))


def find_network(cloud: Cloud) -> Any:
    """Return the flat provider network, whatever its name, or None."""
    found = cloud.network.networks(provider_physical_network=PHYSICAL, provider_network_type="flat")
    return next(iter(found), None)


def ensure_network(cloud: Cloud, site: Site) -> Any:
    """Return the flat network, which users reach without a router, creating it if needed.

    The allocation pools are updated to match the inventory's range.
    """
    network = find_network(cloud) or cloud.network.create_network(
        name=NETWORK,
        is_shared=True,
        is_router_external=True,
        provider_network_type="flat",
        provider_physical_network=PHYSICAL,
    )
    subnet = next(iter(cloud.network.subnets(network_id=network.id, ip_version=4)), None)
    if subnet is None:
        subnet = cloud.network.create_subnet(
            name=NETWORK,
            network_id=network.id,
            ip_version=4,
            cidr=str(site.network),
            # The site may have a DHCP server there: see ADR 30.
            is_dhcp_enabled=False,
            allocation_pools=site.pools,
            gateway_ip=str(site.gateway) if site.gateway else None,
            dns_nameservers=list(site.nameservers),
        )
    if site.vip and site.vip in IPv4Network(subnet.cidr):
        _reserve_vip(cloud, subnet, str(site.vip))
    same = {pool["start"]: pool for pool in subnet.allocation_pools}
    if subnet.name == NETWORK and same != {pool["start"]: pool for pool in site.pools}:
        cloud.network.update_subnet(subnet, allocation_pools=site.pools)
    if network.name == NETWORK and not network.is_router_external:
        cloud.network.update_network(network, is_router_external=True)
    return network


def _reserve_vip(cloud: Cloud, subnet: Any, vip: str) -> None:
    """Reserve the VIP with a port, so that Neutron cannot assign it."""
    wanted = [{"subnet_id": subnet.id, "ip_address": vip}]
    holders = list(cloud.network.ports(network_id=subnet.network_id, fixed_ips=f"ip_address={vip}"))
    if holders and holders[0].name != VIP_PORT:
        logs.get().error("the VIP is also the address of a port", vip=vip, port=holders[0].id)
    if holders:
        return
    if old := next(iter(cloud.network.ports(network_id=subnet.network_id, name=VIP_PORT)), None):
        cloud.network.update_port(old, fixed_ips=wanted)
    else:
        cloud.network.create_port(
            name=VIP_PORT,
            network_id=subnet.network_id,
            fixed_ips=wanted,
            is_admin_state_up=False,
            security_group_ids=[],
        )


def ensure_group(cloud: Cloud, ports: Iterable[int] = ()) -> str:
    """Ensure a security group that allows SSH, ping and TCP `ports`; return its name."""
    wanted = sorted({22, *ports})
    name = GROUP if wanted == [22] else f"{GROUP}-{'-'.join(str(p) for p in wanted if p != 22)}"
    # Other projects may have groups of the same name.
    project = cloud.current_project_id
    group = next(iter(cloud.network.security_groups(name=name, project_id=project)), None)
    if group is None:
        group = cloud.network.create_security_group(name=name)
    known = {(rule["protocol"], rule["port_range_min"]) for rule in group.security_group_rules}
    for protocol, port in [("icmp", None), *(("tcp", port) for port in wanted)]:
        if (protocol, port) not in known:
            cloud.network.create_security_group_rule(
                security_group_id=group.id,
                direction="ingress",
                ether_type="IPv4",
                protocol=protocol,
                port_range_min=port,
                port_range_max=port,
            )
    return name


def ensure_size(
    cloud: Cloud, size: Size, name: str = "", specs: Mapping[str, str] | None = None
) -> Any:
    """Find or create a public flavor of this size with exactly these extra specs."""
    wanted, found = dict(specs or {}), None
    digest = hashlib.sha256(json.dumps(wanted, sort_keys=True).encode()).hexdigest()
    own = name or f"{size.cores}-{size.memory}m-{size.disk}g" + (f"-{digest[:6]}" if wanted else "")
    for flavor in cloud.compute.flavors(details=True):
        same = (Size(flavor.vcpus, flavor.ram, flavor.disk), flavor.extra_specs) == (size, wanted)
        if flavor.name == name or (same and not name and flavor.is_public):
            return flavor
        found = flavor if wanted and flavor.name == own else found  # from an aborted attempt
    found = found or cloud.compute.create_flavor(
        name=own, vcpus=size.cores, ram=size.memory, disk=size.disk
    )
    if wanted:
        cloud.compute.create_flavor_extra_specs(found, wanted)
    return found


def own_image(cloud: Cloud, name: str = "") -> str:
    """Return the canonical name of one of Bob's images. "" means the cloud's oldest one."""
    known = {each.lower(): each for each in OWN_IMAGES}
    names = [name] if name else [each.name for each in reversed(usable_images(cloud))]
    return next((known[each.lower()] for each in names if each.lower() in known), IMAGE)


def version_of(name: str) -> str:
    """Return the Debian version of one of `OWN_IMAGES`."""
    return name.rpartition(" ")[2]


def ensure_image(cloud: Cloud, say: Say, name: str = "") -> Any:
    """Return one of Bob's own images, building and uploading it if the cloud lacks it."""
    if found := find_image(cloud, name := own_image(cloud, name)):
        return found
    from bob.cloud import guest  # imports the image builder, which `bob vm ls` should not load

    disk = guest.ensure(say, version := version_of(name))
    return send_image(cloud, disk, name, guest.PROPERTIES | {"os_version": version}, say)


def ensure_image_by(cloud: Cloud, host: Host, say: Say, name: str = IMAGE) -> Any:
    """Build and upload Bob's image on a cluster host, for workstations that cannot build it."""
    from bob.cloud import guest

    say(f"building the image {name} on {host.name}; this takes a few minutes")
    remove_unfinished(cloud, name)
    image = cloud.image.post(
        "/images",
        json={
            "name": name,
            "disk_format": "qcow2",
            "container_format": "bare",
            "visibility": "public",
            **guest.PROPERTIES,
            "os_version": version_of(name),
        },
    ).json()
    url = f"{str(cloud.image.get_endpoint()).rstrip('/')}/images/{image['id']}/stage"
    trust = cloud.session.verify
    ca = Path(trust).read_text(encoding="utf-8") if isinstance(trust, str) else ""
    wanted = {"url": url, "token": cloud.auth_token, "ca": ca, "version": version_of(name)}
    order = json.dumps(wanted).encode()
    host.feed(f"{BIN_DIR / BOB_UNIT} --part bob.cloud", [order], timeout=HOST_SECONDS)
    staged = cloud.image.get_image(image["id"])
    cloud.image.import_image(staged, method=IMPORT)
    return await_image(cloud, staged, say)


def remove_unfinished(cloud: Cloud, name: str) -> None:
    """Delete incomplete images of this name left by an interrupted upload."""
    for left in cloud.image.images(name=name, owner=cloud.current_project_id):
        if left.status in ("queued", "saving", "uploading", "importing"):
            cloud.image.delete_image(left)


def usable_images(cloud: Cloud) -> list[Any]:
    """List the active public and own images, newest first.

    An admin sees every project's images, but must not boot one by mistake.
    """
    found = cloud.image.images(status="active", sort="created_at:desc")
    own = cloud.current_project_id
    return [
        each
        for each in found
        if each.name and (each.visibility == "public" or each.owner_id == own)
    ]


def find_image(cloud: Cloud, name: str) -> Any:
    """Return the newest usable image with this name, or any image with this id, or None."""
    found = (each for each in usable_images(cloud) if each.name.lower() == name.lower())
    by_id = re.fullmatch(r"[0-9a-f-]{36}", name)
    return next(found, None) or (cloud.image.find_image(name) if by_id else None)


def send_image(cloud: Cloud, disk: Path, name: str, properties: Mapping[str, Any], say: Say) -> Any:
    """Upload a qcow2 file that Bob has built."""
    remove_unfinished(cloud, name)
    say(f"uploading the image {name}, {units.binary(disk.stat().st_size)}")
    with disk.open("rb") as content:
        image = cloud.image.create_image(
            name,
            data=content,
            disk_format="qcow2",
            container_format="bare",
            visibility="public",
            allow_duplicates=True,
            use_import=True,
            wait=True,
            timeout=UPLOAD_SECONDS,
            **properties,
        )
    return await_image(cloud, image, say)


def await_image(cloud: Cloud, image: Any, say: Say, longer: float = 0.0) -> Any:
    """Wait until an image is active and return it. Glance may convert its format first."""
    say(f"Glance is importing the image {image.name}")

    def ready() -> Any:
        now = cloud.image.get_image(image.id)
        if now.status == "queued" and (now.properties or {}).get("os_glance_failed_import"):
            cloud.image.delete_image(now)
            raise Permanent(
                f"Glance failed to import the image {image.name}",
                cure="See why: bob service logs glance",
            )
        return now if now.status == "active" else None

    return wait_for(
        ready,
        what=f"Glance has the image {image.name}",
        deadline=UPLOAD_SECONDS + longer,
        interval=LOOK_SECONDS,
        cure="See why: bob service logs glance",
    )


def key_name(public: str) -> str:
    """Return the name of the Nova keypair for an OpenSSH public key line."""
    kind, body, *comment = public.split()
    digest = hashlib.sha256(base64.b64decode(body)).hexdigest()[:8]
    owner = re.sub(r"[^A-Za-z0-9_-]+", "-", " ".join(comment) or kind).strip("-")[:40]
    return f"{owner or 'key'}-{digest}"


def ensure_key(cloud: Cloud, public: str) -> str:
    """Register an OpenSSH public key line with Nova if needed; return the keypair's name."""
    name = key_name(public)
    if cloud.compute.find_keypair(name) is None:
        cloud.compute.create_keypair(name=name, public_key=public)
    return name
