"""Makes a VM of an appliance. Its images are temporary: the VM's disks are clones of them."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from ipaddress import IPv4Address
from typing import Any

from bob.cloud import access, launch, machines
from bob.cloud.defaults import SIZES, Size
from bob.cloud.machines import Machine
from bob.cloud.networks import Network
from bob.cloud.nics import Nic
from bob.cloud.ssh_key import Key
from bob.diskimages import hardware
from bob.diskimages.appliance import Appliance
from bob.diskimages.disk import Disk
from bob.diskimages.files import Workspace
from bob.errors import UsageError
from bob.vms import images, snapshots, volumes
from bob.vms.session import Session


@dataclass(frozen=True)
class Settings:
    """What the user has set instead of the appliance's own values."""

    hardware: hardware.Choices
    key: Key | None = None
    name: str = ""
    cores: int = 0
    memory: int = 0
    networks: Sequence[str] = ()
    address: IPv4Address | None = None
    ports: tuple[int, ...] = ()
    new_macs: bool = False
    user: str = ""


def vm_name(text: str) -> str:
    """A valid one, like web-server-1 of "Web Server (1)"."""
    name = re.sub(r"[^a-z0-9]+", "-", text.lower()).strip("-")
    return (name if name[:1].isalpha() else f"vm-{name}")[:63].strip("-")


def nics_of(macs: Sequence[str], networks: Sequence[Network], settings: Settings) -> list[Nic]:
    """The networks go to the NICs in order, and the last one to all the rest. Pure."""
    first, address = networks[0], settings.address
    if address and (first.site_dhcp or not first.subnet or address not in first.subnet):
        raise UsageError(
            f"Bob cannot assign {address} on {first.name}", cure="Choose its --network."
        )
    return [
        Nic(
            networks[min(number, len(networks) - 1)],
            macs[number] if number < len(macs) and not settings.new_macs else "",
            str(address) if address and not number else "",
        )
        for number in range(max(len(macs), len(networks)))
    ]


def create(
    session: Session, guest: Appliance, settings: Settings, work: Workspace
) -> tuple[Machine, dict[str, str]]:
    """The running VM and its hardware. All that can be refused is refused before the upload."""
    if any(isinstance(each, Disk) and each.format == "iso" for each in guest.disks):
        raise UsageError("an ISO is no disk of a VM", cure="Use: bob launch --iso FILE")
    properties = hardware.properties(guest, settings.hardware, installed=True)
    properties |= {"os_admin_user": settings.user} if settings.user else {}
    if others := guest.disks[1:]:
        access.require(session.cloud, access.VOLUMES, "a VM with several disks")
    networks, checksums = session.networks(settings.networks)
    request = launch.LaunchRequest(
        names=session.free_names(settings.name or vm_name(guest.name)),
        size=Size(
            settings.cores or guest.cores or SIZES["small"].cores,
            settings.memory or guest.memory or SIZES["small"].memory,
            guest.root.gigabytes,
        ),
        nics=tuple(nics_of(guest.macs, networks, settings)),
        key=settings.key,
        ports=settings.ports,
        metadata={machines.IMAGE: "imported", machines.USER: settings.user},
        software_checksums=checksums,
        on_ceph=session.on_ceph,
    )
    sizes = [each.gigabytes if isinstance(each, Disk) else each for each in others]
    flavor = launch.check(session.cloud, request, session.warn, properties, sum(sizes))
    for warning in hardware.warnings(guest, settings.hardware):
        session.warn(f"{request.names[0]}: {warning}")
    with ExitStack() as stack:

        def uploaded(disk: Disk, fields: dict[str, str]) -> Any:
            image = images.upload(session, disk, f"import of {request.names[0]}", fields, work)
            stack.callback(snapshots.discard_image, session, image)
            return image

        root = uploaded(guest.root, properties)
        disks = tuple(
            volumes.mapping("image", size, uploaded(each, {}).id)
            if isinstance(each, Disk)
            else volumes.mapping("blank", size)
            for each, size in zip(others, sizes, strict=True)
        )
        return session.create(replace(request, disks=disks), root, flavor)[0], properties
