"""Checks, uploads and lists VM images in Glance."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

from openstack.exceptions import SDKException, raise_from_response

from bob import units
from bob.cloud import access, defaults
from bob.cloud.defaults import Cloud
from bob.diskimages import formats, hardware, sources
from bob.diskimages.disk import Disk, has_qemu
from bob.diskimages.files import CHUNK, File, Workspace
from bob.errors import UsageError
from bob.machine.programs import attempt
from bob.vms import ceph_upload, machines, sizes
from bob.vms.session import Session

CONVERT_SECONDS = 86400.0
SLOWEST = 10e6  # slowest expected Glance import rate, in bytes/s


@dataclass(frozen=True)
class Examined:
    """An image that is ready for the upload. Without QEMU's tools its `content` is only a file."""

    content: Disk | File
    format: str
    properties: Mapping[str, str]
    warnings: tuple[str, ...]
    mbr_warning: str = ""


def check_name(cloud: Cloud, name: str) -> None:
    """Raise `UsageError` if an image with this name exists."""
    if defaults.find_image(cloud, name):
        raise UsageError(f"the image {name} already exists", cure="Choose another --name.")


def find(cloud: Cloud, name: str) -> Any:
    """Return the one image with this name or id, in any state. Raises `UsageError`."""
    known = list(cloud.image.images())
    found = [each for each in known if name in (each.name, each.id)]
    if len(found) > 1:
        ids = ", ".join(each.id for each in found)
        raise UsageError(f"{len(found)} images are named {name}", cure=f"Use one of the ids: {ids}")
    if not found:
        raise UsageError(f"there is no VM image {name!r}", cure="See: bob images ls --vm")
    return found[0]


def examine(source: str, checksum: str, chosen: hardware.Choices, work: Workspace) -> Examined:
    """Fetch an image and detect its hardware. Raises `UsageError` if it could not boot."""
    if not has_qemu() and chosen == hardware.Choices():
        file = sources.fetch(source, work, checksum)
        if kind := formats.detect(file):
            warning = "the image and its firmware are not checked: qemu-utils is not installed"
            return Examined(file, kind, {}, (warning,))
    guest = sources.read([source], work, checksum)
    if len(guest.disks) > 1:
        raise UsageError(
            f"{guest.name} has {len(guest.disks)} disks, and an image has one",
            cure="Import it as a VM: bob vm import FILE",
        )
    properties = hardware.properties(guest, chosen, installed=bool(guest.system))
    warnings = tuple(hardware.warnings(guest, chosen))
    return Examined(
        guest.root, guest.root.format, properties, warnings, hardware.mbr_warning(guest)
    )


def add(session: Session, image: Examined, name: str, user: str, work: Workspace) -> Any:
    """Upload an examined image to Glance. An admin's image is public."""
    check_name(session.cloud, name)
    sizes.check_image(session.cloud, -(-image.content.size // 2**30))
    for warning in image.warnings:
        session.warn(f"{name}: {warning}")
    if image.mbr_warning and not session.on_ceph:
        session.warn(image.mbr_warning)
    known = {
        "visibility": "public" if access.is_admin(session.cloud) else "private",
        "architecture": hardware.architecture(name),
        "os_admin_user": user,
        **image.properties,
    }
    fields = {key: text for key, text in known.items() if text}
    defaults.remove_unfinished(session.cloud, name)
    if isinstance(image.content, File):
        return send_file(session, image.content, image.format, name, fields)
    return upload(session, image.content, name, fields, work)


def upload(
    session: Session, disk: Disk, name: str, fields: Mapping[str, Any], work: Workspace
) -> Any:
    """Create an image from a disk, directly in Ceph if possible. Holes are not sent or stored."""
    cloud, is_iso = session.cloud, disk.format == "iso"
    fields = {"min_disk": disk.gigabytes, **fields}
    if session.context and session.on_ceph:
        if server := ceph_upload.Server.find(session.context):
            with _queued(cloud, name, "iso" if is_iso else "raw", fields) as image:
                server.fill(cloud, image, disk, session.say)
                return defaults.await_image(cloud, image, session.say)
        session.warn("no server accepts SSH without a prompt: the upload through Glance is slower")
    if is_iso or (disk.format == "qcow2" and not disk.options["backing"]):
        return send_file(session, disk.file, disk.format, name, fields)
    session.say(f"converting {disk.file.name}")
    target = work.new_directory() / "disk.qcow2"
    argv = "qemu-img", "convert", "-O", "qcow2", disk.source, str(target)
    if (ended := attempt(*argv, seconds=CONVERT_SECONDS)).code:
        raise UsageError(
            f"cannot convert {disk.file.name}: {ended.errors.strip()}",
            cure="If the disk is full, set BOB_CACHE to another directory.",
        )
    converted = File(disk.file.name, target, target.stat().st_size)
    image = send_file(session, converted, "qcow2", name, fields)
    target.unlink()
    return image


def send_file(session: Session, file: File, kind: str, name: str, fields: Mapping[str, Any]) -> Any:
    """Upload a file through Glance, whose import converts it for Ceph."""

    def chunks() -> Iterator[bytes]:
        for number, chunk in enumerate(file.chunks()):
            session.say(units.progress(f"uploading {file.name}", number * CHUNK, file.size))
            yield chunk

    cloud, direct = session.cloud, kind in ("iso", "raw")
    with _queued(cloud, name, kind, fields) as image:
        raise_from_response(
            cloud.image.put(
                f"/images/{image.id}/{'file' if direct else 'stage'}",
                data=chunks(),
                headers={"Content-Type": "application/octet-stream"},
            )
        )
        if not direct:
            cloud.image.import_image(image, method=defaults.IMPORT)
        longer = fields.get("min_disk", 0) * 2**30 / SLOWEST
        return defaults.await_image(cloud, image, session.say, longer)


@contextmanager
def _queued(cloud: Cloud, name: str, kind: str, fields: Mapping[str, Any]) -> Iterator[Any]:
    """Yield a new image without data, deleting it if the block fails."""
    new = {"name": name, "disk_format": kind, "container_format": "bare", **fields}
    raise_from_response(answer := cloud.image.post("/images", json=new))
    try:
        yield cloud.image.get_image(answer.json()["id"])
    except BaseException:
        with suppress(SDKException):
            cloud.image.delete_image(answer.json()["id"])
        raise


def rows(cloud: Cloud) -> list[dict[str, Any]]:
    """Return the rows for `bob images ls`. `size` is in bytes."""
    return [
        {
            "name": each.name or "",
            "id": each.id,
            "status": each.status,
            "format": each.disk_format,
            "size": each.virtual_size or each.size or 0,
            "firmware": machines.properties(each).get("hw_firmware_type", "bios"),
            "user": machines.user_of(each),
            "snapshot_of": each.instance_uuid,
        }
        for each in cloud.image.images(sort="name:asc")
    ]
