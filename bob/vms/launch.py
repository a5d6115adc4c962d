"""Creates VMs. Call `check` first, so that a refused launch leaves nothing behind."""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from typing import Any

from bob.cloud import access, defaults, guest, host_groups, room, site_dhcp, user_data
from bob.cloud.defaults import Cloud, Size
from bob.cloud.networks import Network, check_addresses
from bob.errors import BobError, DeadlinePassed, Permanent, Temporary, UsageError
from bob.machine.caching import Say
from bob.vms import apart, guest_ssh, machines, nics, sizes
from bob.vms.machines import Machine
from bob.vms.naming import NAME as NAME
from bob.vms.naming import free_names as free_names
from bob.vms.ssh_key import Key
from bob.waiting import wait_for
from computeha.evacuation.nova import TOGETHER

PLACED_SECONDS = 30.0
HOSTS_SECONDS = 60.0
START_SECONDS = 600.0  # the host may have to download the image first
LOOK_SECONDS = 1.0
_DOING = {
    "scheduling": "scheduling",
    "networking": "setting up its network",
    "block_device_mapping": "preparing its disk",
    "spawning": "booting",
}


@dataclass(frozen=True)
class LaunchRequest:
    """A request for one or more VMs. `names` must be unused.

    `groups` are security groups to use instead of one that opens `ports`. `specs` are the flavor's
    extra specs, and `disks` are Nova block device mappings. `software_checksums` makes the guest
    disable checksum offload, which the userspace datapath does not support.
    """

    names: tuple[str, ...]
    size: Size
    nics: tuple[nics.Nic, ...]
    key: Key | None
    user_data: bytes = b""
    ports: tuple[int, ...] = ()
    groups: tuple[str, ...] | None = None
    apart: str = ""
    specs: Mapping[str, str] = field(default_factory=dict)
    metadata: Mapping[str, str] = field(default_factory=dict)
    disks: tuple[Mapping[str, Any], ...] = ()
    software_checksums: bool = False
    on_ceph: bool = False
    together: str = ""


def wanted_image(cloud: Cloud, name: str, size: Size, say: Say) -> Any:
    """Find an image like `existing_image`, but build Bob's own for an admin if it is missing."""
    if is_own_image(name) and access.is_admin(cloud):
        return defaults.ensure_image(cloud, say, name)
    return existing_image(cloud, name, size)


def is_own_image(name: str) -> bool:
    """Return whether `name` refers to one of Bob's own images. The empty name does."""
    return name.lower() in ("", *map(str.lower, defaults.OWN_IMAGES))


def existing_image(cloud: Cloud, name: str, size: Size) -> Any:
    """Find an image by name or distribution. Raises `UsageError` if it is missing or too large."""
    name = defaults.own_image(cloud, name) if is_own_image(name) else name
    image = defaults.find_image(cloud, name) or _of_distribution(cloud, name.lower())
    if image is None:
        known = sorted({each.name for each in defaults.usable_images(cloud)})
        raise UsageError(
            f"there is no image {name!r}",
            cure=f"Available: {', '.join(known) or 'none'}. To add one: bob images add FILE",
        )
    needs = max(image.min_disk or 0, -(-(image.virtual_size or 0) // 2**30))
    if needs > size.disk:
        raise UsageError(f"{image.name} needs a disk of {needs} GiB", cure=f"Add --disk {needs}")
    if (image.min_ram or 0) > size.memory:
        least = defaults.memory(image.min_ram)
        raise UsageError(f"{image.name} needs {least} of memory", cure="Set it with --memory.")
    return image


def _of_distribution(cloud: Cloud, name: str) -> Any:
    """Return the newest cloud image of a distribution such as "ubuntu", or None."""
    for each in defaults.usable_images(cloud):
        words = each.os_distro, re.split("[^a-z]", each.name.lower())[0], machines.user_of(each)
        if name in words and not each.instance_uuid and each.disk_format != "iso":
            return each
    return None


def check(
    cloud: Cloud,
    request: LaunchRequest,
    warn: Say,
    image: Mapping[str, str] | None = None,
    volumes: int = 0,
) -> Any:
    """Validate a launch as far as this login can, and return the flavor. Raises `BobError`.

    `image` holds the image's properties; `volumes` is the size of each VM's other disks in GB.
    """
    count, image = len(request.names), image or {}
    if _has_tpm(request, image):
        access.require(cloud, access.KEYS, "a TPM")
        warn("a VM with a TPM cannot be live-migrated or evacuated, and only you can start it")
    for nic in request.nics:
        nics.check(cloud, nic, count)
    if access.is_admin(cloud):
        if not request.nics[0].address:
            check_addresses(cloud, request.nics[0].network, count)
        check_hosts(cloud, request, warn, image.get("architecture", ""), volumes)
    flavor = sizes.flavor_for(cloud, request.size, request.specs)
    if (size := sizes.of_flavor(flavor)) != request.size:
        warn(f"the nearest flavor is {flavor.name}: {size}")
    total = Size(count * size.cores, count * size.memory, count * (size.disk + volumes))
    sizes.check_quota(cloud, total)
    return flavor


def check_hosts(
    cloud: Cloud, request: LaunchRequest, warn: Say, arch: str = "", volumes: int = 0
) -> None:
    """Check that the hosts have capacity for the request. Part of `check`."""
    rooms, count = _rooms(cloud), len(request.names)
    group, groups = host_groups.named_in(request.specs), room.groups(cloud)
    eligible = room.within(rooms, groups, cloud.current_project_id, group)
    room.refuse(request.size, eligible, arch)
    if request.on_ceph:
        room.refuse_shared_disk((request.size.disk + volumes) * count, rooms)
    if request.apart:
        apart.check(cloud, request.apart, count, len(eligible), warn)
    servers = machines.servers(cloud)
    vms = ((each.compute_host or "", machines.size_of(each)) for each in servers)
    owners: list[tuple[str, Any]] = [(cloud.current_project_id, request.specs)] * count
    owners += [(each.project_id, (each.flavor or {}).get("extra_specs")) for each in servers]
    allowed = (host_groups.allowed(groups, p, host_groups.named_in(specs)) for p, specs in owners)
    if warning := room.failover_warning([request.size] * count, rooms, vms, allowed):
        warn(warning)


def _has_tpm(request: LaunchRequest, image: Mapping[str, str]) -> bool:
    return "hw:tpm_version" in request.specs or "hw_tpm_version" in image


def metadata_of(request: LaunchRequest, image: Any) -> dict[str, str]:
    """Return the metadata for a new VM."""
    found = {
        machines.IMAGE: machines.title(image),
        machines.USER: machines.user_of(image),
        machines.TPM: "yes" if _has_tpm(request, machines.properties(image)) else "",
        guest.FINISHED: "yes" if request.software_checksums else "",
        TOGETHER: request.together,
        **request.metadata,
    }
    return {key: value for key, value in found.items() if value}


def start(cloud: Cloud, request: LaunchRequest, image: Any, flavor: Any) -> Iterator[Any]:
    """Create the VMs one at a time, yielding each server.

    Nova picks the emptiest host without counting in-flight requests, so VMs requested together
    would land on one host and all fail with it.
    """
    groups = request.groups
    if groups is None:
        groups = "default", defaults.ensure_group(cloud, request.ports)
    keypair, content = _with_key(cloud, request)
    fields: dict[str, Any] = {"key_name": keypair} if keypair else {}
    if groups and not all(each.needs_port for each in request.nics):
        fields["security_groups"] = [{"name": each} for each in groups]
    if request.apart:
        fields["scheduler_hints"] = {"group": apart.ensure(cloud, request.apart)}
    if request.together:
        fields["scheduler_hints"] = {"group": apart.ensure(cloud, request.together, apart.TOGETHER)}
    if request.disks:
        root = {"source_type": "image", "destination_type": "local", "uuid": image.id}
        first = {**root, "boot_index": 0, "delete_on_termination": True}
        fields["block_device_mapping"] = [first, *request.disks]
    server = None
    for name in request.names:
        if server and request.together and name == request.names[1]:
            await_built(cloud, server, lambda _: None)  # only then does the scheduler count it
        elif server:
            _await_place(cloud, server)
        with ExitStack() as undo:
            networks, data = _connect(cloud, request, groups, content, undo)
            server = cloud.compute.create_server(
                name=name,
                flavor_id=flavor.id,
                image_id=image.id,
                config_drive=True,
                metadata=metadata_of(request, image),
                networks=networks,
                **fields,
                **({"user_data": base64.b64encode(data).decode()} if data else {}),
            )
            undo.pop_all()
        yield server


def _with_key(cloud: Cloud, request: LaunchRequest) -> tuple[str, bytes]:
    """Return the keypair name and the user data.

    Nova in Zed rejects hardware-token keys, so those go into the user data instead.
    """
    from openstack.exceptions import BadRequestException

    if request.key is None:
        return "", request.user_data
    try:
        name = defaults.ensure_key(cloud, request.key.public)
    except BadRequestException:
        if not request.key.public.startswith("sk-"):
            raise
        return "", user_data.with_key(request.user_data, request.key.public)
    guest_ssh.remember_key(request.key, name)
    return name, request.user_data


def _connect(
    cloud: Cloud, request: LaunchRequest, groups: Sequence[str], data: bytes, undo: ExitStack
) -> tuple[list[dict[str, str]], bytes]:
    """Create any ports a VM needs; return its Nova networks and its user data."""
    networks = []
    for nic in request.nics:
        if nic.needs_port:
            port = nics.create_port(cloud, nic, groups)
            undo.callback(cloud.network.delete_port, port)
            networks.append({"port": port.id})
            if nic.network.site_dhcp:
                data = site_dhcp.with_boot_hook(data, port.mac_address)
        else:
            fixed = {"fixed_ip": nic.address} if nic.address else {}
            networks.append({"uuid": nic.network.id, **fixed})
    return networks, data


def with_address(cloud: Cloud, machine: Machine, network: Network, say: Say) -> Machine:
    """Return a running VM with its address, waiting for the site's DHCP lease if needed."""
    if not (network.site_dhcp and network.subnet):
        return machine
    return replace(machine, address=site_dhcp.await_address(cloud, machine, network.subnet, say))


def _rooms(cloud: Cloud) -> Sequence[room.Room]:
    """Return the hosts' capacity, waiting briefly until one reports it.

    A new cloud discovers its hosts some seconds after they start, and their sizes later still.
    """
    found: Sequence[room.Room] = ()

    def told() -> bool:
        nonlocal found
        found = room.look(cloud)
        return any(each.largest.cores for each in found)

    with suppress(DeadlinePassed):
        wait_for(told, what="a host", deadline=HOSTS_SECONDS, interval=LOOK_SECONDS)
    return found


def _await_place(cloud: Cloud, server: Any) -> None:
    """Wait briefly until the VM is scheduled or has failed. A timeout is ignored."""
    from openstack.exceptions import HttpException

    def placed() -> bool:
        found = cloud.compute.get_server(server.id)
        return bool(found.compute_host or found.host_id) or found.status == "ERROR"

    with suppress(DeadlinePassed, HttpException):
        wait_for(
            placed, what=f"{server.name} scheduled", deadline=PLACED_SECONDS, interval=LOOK_SECONDS
        )


def look(cloud: Cloud, server: Any) -> Any:
    """Fetch the server, or return None while Nova's API is down; Nova keeps working on it."""
    return unless_down(lambda: cloud.compute.get_server(server.id))


def unless_down(read: Callable[[], Any]) -> Any:
    """Return the result of `read`, or None while the API is down."""
    try:
        return read()
    except Exception as error:  # from keystoneauth or openstacksdk
        if isinstance(room.explain(error), Temporary):
            return None
        raise


def await_built(cloud: Cloud, server: Any, say: Say) -> Any:
    """Wait until the VM is running. If it fails to start, delete it and raise the cause."""

    def running() -> Any:
        if (found := look(cloud, server)) is None:
            return None
        if found.status == "ERROR":
            raise _failed(cloud, found)
        say(f"{found.name}: {_DOING.get(found.task_state, 'starting')}")
        return found if found.status == "ACTIVE" else None

    return wait_for(
        running,
        what=f"the VM {server.name} running",
        deadline=START_SECONDS,
        interval=LOOK_SECONDS,
        cure=f"See: bob vm show {server.name}. Remove it: bob vm rm {server.name}",
    )


def await_running(cloud: Cloud, server: Any, request: LaunchRequest, say: Say) -> Machine:
    """Wait like `await_built`, and give the VM a floating IP if its network needs one."""
    found = await_built(cloud, server, say)
    machine, network = machines.described(cloud, found, {}), request.nics[0].network
    if network.external:
        return replace(machine, address=nics.add_floating_ip(cloud, machine.id, network))
    return machine


def await_floating_ip(cloud: Cloud, machine: Machine, request: LaunchRequest) -> Machine:
    """Wait until Nova lists a new VM's floating IP. Until then, `bob ssh` would not find it."""

    def is_listed() -> bool:
        server = cloud.compute.get_server(machine.id)
        return machines.described(cloud, server, {}).address == machine.address

    if request.nics[0].network.external:
        with suppress(DeadlinePassed):
            wait_for(is_listed, what="the floating IP", deadline=30, interval=LOOK_SECONDS)
    return machine


def _failed(cloud: Cloud, server: Any) -> BobError:
    reason = room.failed_build(getattr(server, "fault", None))
    machines.remove(cloud, [server])
    return Permanent(f"{server.name} failed to start: {reason.message}", cure=reason.cure)
