"""A VM's disks. All but the root disk are Cinder volumes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from openstack.exceptions import NotFoundException, raise_from_response

from bob.cloud import access
from bob.cloud.defaults import Cloud, Size
from bob.errors import Permanent, UsageError
from bob.storage import tiers
from bob.vms import actions, machines, sizes
from bob.vms.session import Session
from bob.waiting import wait_for

ROOT, CD = "root", "cd"
SECONDS, MOVE_SECONDS = 3600.0, 86400.0
BUSY = ("reserved", "creating", "attaching", "detaching", "extending", "reverting", "deleting")
STOP_FIRST = "SATA and IDE drives change only while the VM is stopped: bob vm stop"


@dataclass(frozen=True)
class Drive:
    """A VM's disk, named e.g. vdb. `size` is in GiB. An `owned` disk is deleted with the VM."""

    name: str
    size: int
    volume: str = ""
    owned: bool = True
    tier: str = tiers.STANDARD
    encrypted: bool = False


def mapping(source: str, size: int, ident: str = "", **more: Any) -> dict[str, Any]:
    """Return a block device mapping for a new volume. `source` is blank, image or snapshot."""
    return {
        "source_type": source,
        "destination_type": "volume",
        "volume_size": size,
        "delete_on_termination": True,
        "boot_index": -1,
        **({"uuid": ident} if ident else {}),
        **more,
    }


def attached(cloud: Cloud, server: Any) -> list[Drive]:
    """List the VM's attached volumes in device order."""
    found = cloud.compute.volume_attachments(server) if server.attached_volumes else ()
    return [
        Drive(
            CD if each.tag == CD else each.device.removeprefix("/dev/"),
            (volume := cloud.block_storage.get_volume(each.volume_id)).size,
            each.volume_id,
            each.delete_on_termination,
            tiers.tier_name(volume.volume_type),
            bool(volume.is_encrypted),
        )
        for each in sorted(found, key=lambda each: (len(each.device), each.device))
    ]


def drives(cloud: Cloud, server: Any) -> list[Drive]:
    """List the VM's root disk and attached volumes."""
    root = [Drive(ROOT, machines.size_of(server).disk)] if (server.image or {}).get("id") else []
    return root + attached(cloud, server)


def find(cloud: Cloud, server: Any, name: str) -> Drive:
    """Find a VM's disk by name or volume id, or raise `UsageError`."""
    known = drives(cloud, server)
    for each in known:
        if name and name.removeprefix("/dev/") in (each.name, each.volume):
            return each
    raise UsageError(
        f"{server.name} has no disk {name!r}",
        cure=f"Available: {', '.join(each.name for each in known)}.",
    )


def idle(get: Callable[[str], Any], ident: str) -> Any:
    """Wait until Cinder is done with a volume or snapshot; return it, or None if it is gone.

    Raises `Permanent` if it ends in an error state.
    """

    def ready() -> Any:
        return None if (found := get(ident)).status in BUSY else found

    try:
        found = wait_for(
            ready, what=f"Cinder done with {ident}", deadline=SECONDS, interval=0.4, longest=3
        )
    except NotFoundException:
        return None
    if found.status.startswith("error"):
        raise Permanent(
            f"Cinder reports {found.status} for {ident}", cure="See why: bob service logs cinder"
        )
    return found


def type_of(cloud: Cloud, tier: str, *, encrypted: bool) -> str:
    """Return a tier's volume type. Raises `UsageError`."""
    known = {each.name for each in cloud.block_storage.types()} - {tiers.SHARE}
    if tier not in (names := sorted({*map(tiers.tier_name, known)})):
        cure = f"Available: {', '.join(names)}. The operator adds one by: bob storage tier add"
        raise UsageError(f"there is no tier {tier!r}", cure=cure)
    if (found := tiers.type_name(tier, encrypted=encrypted)) not in known:
        cure = "Tiers on Ceph get them by: bob deploy encryption"
        raise UsageError(f"the tier {tier} has no encrypted volumes", cure=cure)
    return found


def check_snapshots(cloud: Cloud, disks: Sequence[Drive]) -> None:
    """Raise `UsageError` if a disk is on a tier without snapshots."""
    types = cloud.block_storage.types() if disks else ()
    plain = {tiers.tier_name(each.name) for each in types if each.description == tiers.ON_NFS}
    if found := [each.name for each in disks if each.tier in plain and each.name != CD]:
        raise UsageError(
            f"{found[0]} is on a NAS, which has no snapshots", cure="Use: bob vm backup"
        )


def add(session: Session, server: Any, size: int, tier: str = "", encrypted: bool = False) -> Drive:
    """Create an empty volume and attach it, deleting it again if that fails."""
    cloud = session.cloud
    access.require(cloud, access.VOLUMES, "another disk")
    new = {"size": size, "name": f"{server.name}-data"}
    if tier or encrypted:
        new["volume_type"] = type_of(cloud, tier or tiers.STANDARD, encrypted=encrypted)
    sizes.check_quota(cloud, Size(0, 0, size))
    session.say(f"adding a disk to {server.name}")
    volume = cloud.block_storage.create_volume(**new)
    try:
        _await_created(cloud, volume.id)
        return Drive(attach(cloud, server, volume.id), size, volume.id)
    except BaseException:
        with suppress(Exception):  # the first error is the one to report
            cloud.block_storage.delete_volume(volume.id)
        raise


def _await_created(cloud: Cloud, volume: str) -> None:
    """Wait for a new volume. An error includes Cinder's messages, which members can read too."""
    try:
        idle(cloud.block_storage.get_volume, volume)
    except Permanent as error:
        found = cloud.block_storage.get(
            "/messages", params={"resource_uuid": volume}, microversion="3.5"
        )
        reasons = {each["user_message"] for each in found.json()["messages"]} if found.ok else ()
        raise Permanent("; ".join([error.message, *sorted(reasons)]), cure=error.cure) from error


def attach(cloud: Cloud, server: Any, volume: str, *, owned: bool = True) -> str:
    """Attach a volume and return its device name."""
    made = cloud.compute.create_volume_attachment(server, volume, delete_on_termination=owned)
    if idle(cloud.block_storage.get_volume, volume).status != "in-use":
        raise Permanent(f"cannot attach the disk to {server.name}", cure=STOP_FIRST)
    return str(made.device).removeprefix("/dev/")


def detach(cloud: Cloud, server: Any, volume: str) -> None:
    """Detach a volume and wait for both Cinder and Nova, which lags slightly behind."""

    def forgotten() -> bool:
        return all(each.volume_id != volume for each in cloud.compute.volume_attachments(server))

    raise_from_response(
        cloud.compute.delete(f"/servers/{server.id}/os-volume_attachments/{volume}")
    )
    if idle(cloud.block_storage.get_volume, volume).status != "available":
        raise Permanent(f"{server.name} does not release the disk", cure=STOP_FIRST)
    wait_for(forgotten, what="the disk detached", deadline=60.0, interval=0.3)


def grow(session: Session, server: Any, drive: Drive, size: int) -> None:
    """Grow a disk: a volume online, or the root disk by a resize, which restarts the VM."""
    if size < drive.size:
        raise UsageError(
            f"{drive.name} has {drive.size} GiB and cannot shrink", cure="Give the new total size."
        )
    if not drive.volume:
        actions.resize(session, server, 0, 0, size)
    elif size > drive.size:
        sizes.check_quota(session.cloud, Size(0, 0, size - drive.size))
        session.cloud.block_storage.extend_volume(drive.volume, size)
        if idle(session.cloud.block_storage.get_volume, drive.volume).size != size:
            raise Permanent(f"Cinder did not grow {drive.name}", cure="See: bob storage status")


def move(session: Session, server: Any, disk: str, tier: str) -> None:
    """Copy a running VM's volume to another tier. After a failure it stays where it was."""
    cinder, drive = session.cloud.block_storage, find(session.cloud, server, disk)
    if not drive.volume or drive.name == CD:
        raise UsageError(f"{drive.name} cannot change its tier", cure="Only added disks can.")
    wanted = type_of(session.cloud, tier, encrypted=drive.encrypted)
    if drive.tier == tier:
        return
    if drive.encrypted:
        cure = "Add a disk on that tier, and copy the data in the guest."
        raise UsageError("Nova cannot move an encrypted disk", cure=cure)
    if server.status != "ACTIVE":
        raise UsageError("only a running VM's disk can move", cure=f"bob vm start {server.name}")
    if any(cinder.snapshots(volume_id=drive.volume)):
        cure = f"Delete them first: bob vm snapshots {server.name}"
        raise UsageError(f"{drive.name} has snapshots", cure=cure)
    session.say(f"moving {drive.name} to {tier}")
    cinder.retype_volume(drive.volume, wanted, migration_policy="on-demand")

    def ended() -> Any:
        return (found := cinder.get_volume(drive.volume)).status != "retyping" and found

    wait_for(ended, what="the copy", deadline=MOVE_SECONDS, interval=1, longest=10)
    wait_for(
        lambda: (found := ended()) and (found.volume_type, found.status) == (wanted, "in-use"),
        what=f"{drive.name} on {tier}",
        deadline=30.0,
        interval=1,
        cure="The tier may be too small. See: bob service logs cinder",
    )


def remove(session: Session, server: Any, drive: Drive) -> None:
    """Detach and delete a volume."""
    cinder = session.cloud.block_storage
    if not drive.volume:
        raise UsageError("the root disk goes only with its VM", cure=f"bob vm rm {server.name}")
    if any(cinder.snapshots(volume_id=drive.volume)):
        raise UsageError(
            f"{drive.name} has snapshots", cure=f"Delete them first: bob vm snapshots {server.name}"
        )
    if drive.name == CD and server.status != actions.STOPPED:
        raise UsageError(f"{server.name} is running", cure=f"First: bob vm stop {server.name}")
    session.say(f"deleting {drive.name} of {server.name}")
    detach(session.cloud, server, drive.volume)
    cinder.delete_volume(drive.volume)
    idle(cinder.get_volume, drive.volume)
