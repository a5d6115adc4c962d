"""Creates a VM from an appliance. The VM's disks are clones of temporary images."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Address
from typing import Any

from bob.cloud import access
from bob.cloud.defaults import SIZES, Size
from bob.cloud.networks import Network
from bob.diskimages import hardware
from bob.diskimages.appliance import Appliance
from bob.diskimages.disk import Disk
from bob.diskimages.files import Workspace
from bob.errors import UsageError
from bob.vms import images, launch, machines, snapshots, volumes
from bob.vms.machines import Machine
from bob.vms.naming import LATIN as LATIN
from bob.vms.naming import vm_name as vm_name
from bob.vms.nics import Nic
from bob.vms.session import Session
from bob.vms.ssh_key import Key

TEMPORARY = "import of "
LAST_WITHOUT_MBR_CHECK = (2, 93)  # Zed's microversion


@dataclass(frozen=True)
class Settings:
    """The user's overrides of the appliance's own values."""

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
    metadata: Mapping[str, str] = field(default_factory=dict)
    """For the VM and its temporary images."""


def nics_of(macs: Sequence[str], networks: Sequence[Network], settings: Settings) -> list[Nic]:
    """Assign the networks to the NICs in order, using the last for any remaining NICs."""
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


@dataclass(frozen=True)
class _Plan:
    guest: Appliance
    request: launch.LaunchRequest
    properties: dict[str, str]
    flavor: Any


def create(
    session: Session, guest: Appliance, settings: Settings, work: Workspace
) -> tuple[Machine, dict[str, str]]:
    """Import one VM; see `create_all`."""
    return next(create_all(session, [guest], settings, work))


def create_all(
    session: Session, guests: Sequence[Appliance], settings: Settings, work: Workspace
) -> Iterator[tuple[Machine, dict[str, str]]]:
    """Yield each running VM and its hardware. All are checked before the first upload."""
    check_distinct(guests, settings)
    for plan in [_plan(session, each, settings) for each in guests]:
        yield _carry_out(session, plan, work, settings.metadata), plan.properties


def check_distinct(guests: Sequence[Appliance], settings: Settings) -> None:
    """Raise `UsageError` if several VMs would share a name or an address. Pure."""
    if len(guests) == 1:
        return
    if settings.name or settings.address:
        raise UsageError(
            f"--name and --address are for one VM, and the source has {len(guests)}",
            cure=f"Choose one with --vm: {', '.join(repr(each.name) for each in guests)}",
        )
    for name, count in Counter(vm_name(each.name) for each in guests).items():
        if count > 1:
            raise UsageError(
                f"{count} VMs would be named {name}", cure="Import each with --vm and --name."
            )
    for mac, count in Counter(mac for each in guests for mac in {*each.macs} if mac).items():
        if count > 1 and not settings.new_macs:
            raise UsageError(f"{count} VMs have the MAC address {mac}", cure="Add --new-macs.")


def _plan(session: Session, guest: Appliance, settings: Settings) -> _Plan:
    if any(isinstance(each, Disk) and each.format == "iso" for each in guest.disks):
        raise UsageError("an ISO is no disk of a VM", cure="Use: bob launch --iso FILE")
    _check_mbr(session, guest)
    properties = hardware.properties(guest, settings.hardware, installed=True)
    properties |= {"os_admin_user": settings.user} if settings.user else {}
    if guest.disks[1:]:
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
        metadata={machines.IMAGE: "imported", machines.USER: settings.user, **settings.metadata},
        software_checksums=checksums,
        on_ceph=session.on_ceph,
    )
    more = sum(map(_gigabytes, guest.disks[1:]))
    flavor = launch.check(session.cloud, request, session.warn, properties, more)
    for warning in hardware.warnings(guest, settings.hardware):
        session.warn(f"{request.names[0]}: {warning}")
    return _Plan(guest, request, properties, flavor)


def _check_mbr(session: Session, guest: Appliance) -> None:
    """Reject a boot disk that would fail Nova's MBR check; a member only gets a warning.

    Nova inspects a boot disk when copying it to a host, but never a clone on Ceph.
    """
    if session.on_ceph or not guest.boot.mbr_fault:
        return
    nova = session.cloud.compute.get_endpoint_data()
    if nova and nova.max_microversion and nova.max_microversion <= LAST_WITHOUT_MBR_CHECK:
        return
    if session.context is None:
        session.warn(hardware.mbr_warning(guest))
        return
    raise UsageError(
        hardware.mbr_warning(guest), cure="Repair its partition table with gdisk, or use Ceph."
    )


def is_temporary(image: Any) -> bool:
    """Return whether an import uploaded this image. A VM's snapshots inherit its properties."""
    return (image.name or "").startswith(TEMPORARY) and not image.instance_uuid


def _gigabytes(disk: Disk | int) -> int:
    return disk.gigabytes if isinstance(disk, Disk) else disk


def _carry_out(session: Session, plan: _Plan, work: Workspace, marks: Mapping[str, str]) -> Machine:
    request = plan.request
    with ExitStack() as stack:

        def uploaded(disk: Disk, fields: dict[str, str]) -> Any:
            image = images.upload(
                session, disk, TEMPORARY + request.names[0], {**fields, **marks}, work
            )
            stack.callback(snapshots.discard_image, session, image)
            return image

        root = uploaded(plan.guest.root, plan.properties)
        disks = tuple(
            volumes.mapping("image", each.gigabytes, uploaded(each, {}).id)
            if isinstance(each, Disk)
            else volumes.mapping("blank", each)
            for each in plan.guest.disks[1:]
        )
        return session.create(replace(request, disks=disks), root, plan.flavor)[0]
