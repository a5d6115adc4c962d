"""A VM's disks. All but the root disk are Cinder volumes."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from openstack.exceptions import NotFoundException, raise_from_response

from bob.cloud import access
from bob.cloud.defaults import Cloud, Size
from bob.errors import Permanent, UsageError
from bob.vms import actions, machines, sizes
from bob.vms.session import Session
from bob.waiting import wait_for

ROOT, CD = "root", "cd"
SECONDS = 3600.0
BUSY = ("reserved", "creating", "attaching", "detaching", "extending", "reverting", "deleting")
STOP_FIRST = "SATA and IDE drives change only while the VM is stopped: bob vm stop"


@dataclass(frozen=True)
class Drive:
    """A VM's disk, named e.g. vdb. `size` is in GiB. An `owned` disk is deleted with the VM."""

    name: str
    size: int
    volume: str = ""
    owned: bool = True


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
            cloud.block_storage.get_volume(each.volume_id).size,
            each.volume_id,
            each.delete_on_termination,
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


def add(session: Session, server: Any, size: int) -> Drive:
    """Create an empty volume and attach it, deleting it again if that fails."""
    cloud = session.cloud
    access.require(cloud, access.VOLUMES, "another disk")
    sizes.check_quota(cloud, Size(0, 0, size))
    session.say(f"adding a disk to {server.name}")
    volume = cloud.block_storage.create_volume(size=size, name=f"{server.name}-data")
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
