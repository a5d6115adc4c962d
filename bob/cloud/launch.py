"""From a wish to a virtual machine that one can log in to.

Everything that may stand in the way is looked at before anything is made: a refusal leaves nothing.
"""

from __future__ import annotations

import base64
import re
import shlex
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from bob.clients import routes
from bob.cloud import defaults, guest, room, site_dhcp
from bob.cloud.defaults import Cloud, Size
from bob.cloud.networks import Network, check_addresses
from bob.cloud.ssh_key import KEYS, TRY_SECONDS, Key
from bob.errors import BobError, DeadlinePassed, Permanent, Temporary, UsageError
from bob.machine.caching import Say
from bob.machine.programs import attempt
from bob.waiting import Deadline, sleep, wait_for

PLACED_SECONDS = 30.0
HOSTS_SECONDS = 60.0
START_SECONDS = 600.0  # a host that has never had the image gets it first
BOOT_SECONDS = 600.0  # emulated processors need a minute or two
GONE_SECONDS = START_SECONDS  # a VM that is still starting is removed only after that
LOOK_SECONDS = 1.0
NAME = re.compile(r"[a-z]([a-z0-9-]{0,61}[a-z0-9])?")
MOST_USER_DATA = 48 * 1024  # bytes; Nova takes 64 KiB of their base64 text
USER_DATA = (b"#cloud-config", b"#!", b"Content-Type:", b"#include", b"#cloud-boothook", b"## ")
# Who may log in, for images that do not say so.
USERS = {
    "debian": "debian", "ubuntu": "ubuntu", "fedora": "fedora", "rocky": "rocky",
    "cirros": "cirros", "almalinux": "almalinux", "centos": "cloud-user", "rhel": "cloud-user",
    "alpine": "alpine", "arch": "arch", "opensuse": "opensuse",
}  # fmt: skip
# Nobody is asked anything. A new machine is taken for what it says it is, as at any first login.
SSH = (
    "ssh", "-o", "BatchMode=yes", "-o", "ConnectTimeout=5",
    "-o", "StrictHostKeyChecking=accept-new",
)  # fmt: skip
_DOING = {
    "scheduling": "scheduling",
    "networking": "setting up its network",
    "block_device_mapping": "preparing its disk",
    "spawning": "booting",
}


@dataclass(frozen=True)
class LaunchRequest:
    """The VMs to start; `names` are unused ones. `software_checksums`: the guest must turn checksum
    offload off, because the userspace datapath has none. `on_ceph`: all hosts share the disks."""

    names: tuple[str, ...]
    size: Size
    key: Key
    user_data: bytes = b""
    ports: tuple[int, ...] = ()
    software_checksums: bool = False
    on_ceph: bool = False


@dataclass(frozen=True)
class Machine:
    """A virtual machine as people see it."""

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


def free_names(name: str, count: int, taken: set[str]) -> tuple[str, ...]:
    """vm1, vm2 … without a name; else that name, with numbers when there are to be several.

    Raises `UsageError`.
    """
    if name and not NAME.fullmatch(name):
        raise UsageError(
            f"{name!r} is not a valid VM name",
            cure="Use lowercase letters, digits and hyphens, like web-1.",
        )
    if name and count == 1:
        if name in taken:
            raise UsageError(f"the VM {name} already exists", cure=f"See: bob vm show {name}")
        return (name,)
    found: list[str] = []
    number = 1
    while len(found) < count:
        candidate = f"{name or 'vm'}{number}"
        if candidate not in taken:
            found.append(candidate)
        number += 1
    return tuple(found)


def check_user_data(content: bytes, name: str) -> None:
    """Raise `UsageError` for what cloud-init would ignore or Nova refuse."""
    if len(content) > MOST_USER_DATA:
        raise UsageError(
            f"{name} has {len(content)} bytes; the limit for user data is {MOST_USER_DATA}",
            cure="Let the script download the rest.",
        )
    if not content.startswith(USER_DATA):
        raise UsageError(
            f"{name} is not cloud-init user data",
            cure="Its first line must be #cloud-config or a shebang, like #!/bin/sh",
        )


def title(image: Any) -> str:
    """Debian 12, or its own name."""
    distro, version = image.os_distro, image.os_version
    return f"{distro.capitalize()} {version}" if distro and version else str(image.name)


def user_of(image: Any) -> str:
    """Who may log in to a virtual machine of an image; "" when nobody knows."""
    if image.os_admin_user:
        return str(image.os_admin_user)
    return user_of_name(f"{image.os_distro or ''} {image.name}")


def user_of_name(text: str) -> str:
    """Who may log in to the systems that makers name like this; "" when nobody knows."""
    return next((user for name, user in USERS.items() if name in text.lower()), "")


def wanted_image(cloud: Cloud, name: str, size: Size, say: Say) -> Any:
    """The image of that name, or Bob's own for none. Raises `UsageError` when it does not fit."""
    if not name or name.lower() == defaults.IMAGE.lower():
        return defaults.ensure_image(cloud, say)
    image = defaults.find_image(cloud, name)
    if image is None:
        known = sorted({each.name for each in cloud.image.images(status="active")})
        raise UsageError(
            f"there is no image {name!r}",
            cure=f"Available: {', '.join(known) or 'none'}. To add one: bob images add FILE",
        )
    needs = max(image.min_disk or 0, -(-(image.virtual_size or 0) // 2**30))
    if needs > size.disk:
        raise UsageError(f"{image.name} needs a disk of {needs} GB", cure=f"Add --disk {needs}")
    if (image.min_ram or 0) > size.memory:
        least = defaults.memory(image.min_ram)
        raise UsageError(f"{image.name} needs {least} of memory", cure="Set it with --memory.")
    return image


def start(
    cloud: Cloud, request: LaunchRequest, image: Any, network: Network, warn: Say | None = None
) -> list[Any]:
    """Ask for the virtual machines, after a look at what could be in their way.

    One after another: Nova chooses the emptiest host, and does not count there what is still on its
    way. Several that were asked for at once would all die with one host.
    """
    check_addresses(cloud, network, len(request.names))
    rooms = _rooms(cloud)
    room.refuse(request.size, rooms, image.architecture or "")
    if request.on_ceph:
        room.refuse_shared_disk(request.size.disk * len(request.names), rooms)
    if warn:
        there = (described(cloud, each, {}) for each in cloud.compute.servers(all_projects=True))
        vms = ((each.host, each.size) for each in there)
        if warning := room.failover_warning([request.size] * len(request.names), rooms, vms):
            warn(warning)
    flavor = defaults.ensure_size(cloud, request.size)
    group = defaults.ensure_group(cloud, request.ports)
    key = defaults.ensure_key(cloud, request.key.public)
    started: list[Any] = []
    for name in request.names:
        if started:
            _await_place(cloud, started[-1])
        user_data = request.user_data
        place: dict[str, Any] = {
            "networks": [{"uuid": network.id}],
            "security_groups": [{"name": "default"}, {"name": group}],
        }
        if network.site_dhcp and network.subnet:
            port = site_dhcp.create_port(cloud, network.id, network.subnet, group)
            place = {"networks": [{"port": port.id}]}
            user_data = site_dhcp.with_boot_hook(user_data, port.mac_address)
        started.append(cloud.compute.create_server(
            name=name, flavor_id=flavor.id, image_id=image.id, key_name=key, config_drive=True,
            metadata={guest.FINISHED: "yes"} if request.software_checksums else {}, **place,
            **({"user_data": base64.b64encode(user_data).decode()} if user_data else {}),
        ))  # fmt: skip
    return started


def with_address(cloud: Cloud, machine: Machine, network: Network, say: Say) -> Machine:
    """A VM that runs, as soon as its address is known."""
    if not (network.site_dhcp and network.subnet):
        return machine
    return replace(machine, address=site_dhcp.await_address(cloud, machine, network.subnet, say))


def _rooms(cloud: Cloud) -> Sequence[room.Room]:
    """The hosts. Those of a new cloud are found only some seconds after they have begun, and tell
    later still how large they are."""
    found: Sequence[room.Room] = ()

    def told() -> bool:
        nonlocal found
        found = room.look(cloud)
        return any(each.largest.cores for each in found)

    with suppress(DeadlinePassed):
        wait_for(told, what="a host", deadline=HOSTS_SECONDS, interval=LOOK_SECONDS)
    return found


def _await_place(cloud: Cloud, server: Any) -> None:
    """Until it has a host, or none; not for long: the next one may begin all the same."""
    from openstack.exceptions import HttpException

    def placed() -> bool:
        found = cloud.compute.get_server(server.id)
        return bool(found.compute_host) or found.status == "ERROR"

    with suppress(DeadlinePassed, HttpException):
        wait_for(placed, what=f"{server.name} scheduled", deadline=PLACED_SECONDS,
                 interval=LOOK_SECONDS)  # fmt: skip


def await_running(cloud: Cloud, server: Any, say: Say) -> Machine:
    """Until it runs. One that cannot start is removed; raises what was in its way."""

    def running() -> Any:
        try:
            found = cloud.compute.get_server(server.id)
        except Exception as error:  # those of two libraries
            if isinstance(room.explain(error), Temporary):
                return None  # Nova goes on with it while its API is away
            raise
        if found.status == "ERROR":
            raise _failed(cloud, found)
        say(f"{found.name}: {_DOING.get(found.task_state, 'starting')}")
        return found if found.status == "ACTIVE" else None

    found = wait_for(
        running,
        what=f"the VM {server.name} running",
        deadline=START_SECONDS,
        interval=LOOK_SECONDS,
        cure=f"See: bob vm show {server.name}. Remove it: bob vm rm {server.name}",
    )
    return described(cloud, found)


def _failed(cloud: Cloud, server: Any) -> BobError:
    fault = getattr(server, "fault", None) or {}
    said = fault.get("message") or "no reason given"
    cloud.compute.delete_server(server)
    reason = room.in_words(said)
    return Permanent(f"{server.name} failed to start: {reason.message}", cure=reason.cure)


def described(cloud: Cloud, server: Any, images: Mapping[str, Any] | None = None) -> Machine:
    """A server of Nova for people; `images` are those that are known, by id."""
    image = _image(cloud, (server.image or {}).get("id"), images)
    flavor = server.flavor or {}
    known = [each for network in (server.addresses or {}).values() for each in network]
    floating = [each["addr"] for each in known if each.get("OS-EXT-IPS:type") == "floating"]
    fixed = [each["addr"] for each in known if each.get("version") == 4]
    return Machine(
        id=server.id,
        name=server.name,
        state=_state(server),
        host=server.compute_host or server.hypervisor_hostname or "",
        address=next(iter((*floating, *fixed)), (server.metadata or {}).get(site_dhcp.ADDRESS, "")),
        size=Size(flavor.get("vcpus", 0), flavor.get("ram", 0), flavor.get("disk", 0)),
        image=title(image) if image else "",
        user=user_of(image) if image else "",
        created=server.created_at or "",
        fault=(getattr(server, "fault", None) or {}).get("message", ""),
    )


def _image(cloud: Cloud, ident: str | None, images: Mapping[str, Any] | None) -> Any:
    if not ident:  # its disk is a volume
        return None
    if images is not None:
        return images.get(ident)
    return cloud.image.find_image(ident)


def _state(server: Any) -> str:
    words = {"ACTIVE": "runs", "BUILD": "starts", "SHUTOFF": "is off", "ERROR": "failed"}
    return words.get(server.status, str(server.status).lower())


def machines(cloud: Cloud) -> list[Machine]:
    """All virtual machines of the cloud, ordered by name."""
    images = {image.id: image for image in cloud.image.images()}
    found = [described(cloud, each, images) for each in cloud.compute.servers(all_projects=True)]
    return sorted(found, key=lambda each: (*_natural(each.name), each.id))


def _natural(name: str) -> tuple[str, int]:
    stem = name.rstrip("0123456789")
    return stem, int(name[len(stem) :] or 0)


def find(cloud: Cloud, name: str) -> Any:
    """The server of a name or id. Raises `UsageError`."""
    known = list(cloud.compute.servers(all_projects=True))
    found = [each for each in known if name in (each.name, each.id)]
    if len(found) == 1:
        return found[0]
    if found:
        ids = ", ".join(each.id for each in found)
        raise UsageError(f"{len(found)} VMs are named {name}", cure=f"Use one of the ids: {ids}")
    names = ", ".join(sorted({each.name for each in known})) or "none"
    raise UsageError(f"there is no VM {name}", cure=f"Available: {names}")


def remove(cloud: Cloud, servers: Sequence[Any]) -> None:
    """Until they are gone, with what this machine remembers of their host keys."""
    addresses = [described(cloud, each, {}).address for each in servers]
    ports = [
        port
        for each, server in zip(addresses, servers, strict=True)
        if not each or site_dhcp.ADDRESS in (server.metadata or {})
        for port in cloud.network.ports(device_id=server.id, name=site_dhcp.PORT)
    ]
    for server in servers:
        cloud.compute.delete_server(server)
    left = {each.id: each.name for each in servers}

    def gone() -> bool:
        there = {each.id for each in cloud.compute.servers(all_projects=True, details=False)}
        return not there & {*left}

    what = f"{', '.join(left.values())} deleted"
    wait_for(gone, what=what, deadline=GONE_SECONDS, interval=0.5, cure="See: bob vm ls")
    for port in ports:
        cloud.network.delete_port(port)
    for address in filter(None, addresses):
        forget(address)


def forget(address: str) -> None:
    """An address that is given again belongs to a machine with another host key."""
    attempt("ssh-keygen", "-R", address, seconds=TRY_SECONDS)


def ssh_line(machine: Machine, key: Key) -> str:
    """What to type, without what ssh finds by itself."""
    own = key.file is None or (key.file.name in KEYS and key.file.parent.name == ".ssh")
    option = "" if own else f"-i {key.file} "
    proxy = f"{shlex.join(words)} " if (words := _proxy_options()) else ""
    return f"ssh {proxy}{option}{machine.user or 'USER'}@{machine.address}"


def _proxy_options() -> tuple[str, ...]:
    """VMs are reached the way the hosts are."""
    proxy = routes.proxy()
    return () if proxy is None else ("-J", proxy.jump) if proxy.jump else ("-o", str(proxy))


def await_login(machine: Machine, key: Key, say: Say) -> bool:
    """Until one can log in with that key; False if nobody can try that without its passphrase.

    Raises `DeadlinePassed` with what was seen last.
    """
    forget(machine.address)
    own = ("-i", str(key.file)) if key.file else ()
    limit = Deadline(BOOT_SECONDS)
    while True:
        login = f"{machine.user or 'root'}@{machine.address}"
        try:
            tried = attempt(*SSH, *_proxy_options(), *own, login, "true", seconds=TRY_SECONDS)
        except DeadlinePassed:
            said = "timed out"
        else:
            if tried.code == 0:
                return True
            said = (tried.errors.strip().splitlines() or ["timed out"])[-1]
        if "Permission denied" in said and (key.locked or not machine.user):
            return False
        if limit.passed():
            raise DeadlinePassed(
                f"{machine.name} is running, but SSH login still fails after {limit.seconds:.0f} "
                f"s: {said}",
                cure=f"Check its console: bob vm console {machine.name}. On a VLAN, check that the "
                "switch carries it to every host and that the workstation has a route to it.",
            )
        say(f"{machine.name}: booting on {machine.host}")
        sleep(LOOK_SECONDS)
