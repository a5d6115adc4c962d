"""Exports a VM to files, by downloading a temporary snapshot through Glance and Cinder."""

from __future__ import annotations

import hashlib
import os
import secrets
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from bob import units
from bob.diskimages import writing
from bob.diskimages.appliance import Appliance
from bob.diskimages.disk import has_qemu
from bob.errors import Permanent, UsageError
from bob.vms import machines, snapshots, volumes
from bob.vms.session import Session
from bob.waiting import wait_for

OVA, QCOW2 = ".ova", ".qcow2"
CHUNK, UPLOAD_SECONDS = 2**20, 86400.0


def destinations(file: Path, disks: int = 1) -> list[Path]:
    """Return the files to write: one OVA, or a qcow2 per disk. Raises `UsageError`."""
    if file.suffix.lower() not in (OVA, QCOW2):
        raise UsageError(f"{file} ends in neither {OVA} nor {QCOW2}", cure="Write it like web.ova")
    if not file.parent.is_dir():
        raise UsageError(f"{file.parent} is not a directory", cure="Create it first.")
    if not has_qemu():
        raise UsageError("an export needs qemu-img", cure="apt-get install qemu-utils")
    more = range(2, disks + 1) if file.suffix.lower() == QCOW2 else ()
    found = [file, *(file.with_stem(f"{file.stem}-{number}") for number in more)]
    if taken := [each for each in found if each.exists() or each.is_symlink()]:
        raise UsageError(f"{taken[0]} already exists", cure="Choose another name.")
    return found


def export(session: Session, server: Any, file: Path) -> list[Path]:
    """Export a point-in-time copy of a VM's disks without stopping it; return the files."""
    cloud, is_ova = session.cloud, file.suffix.lower() == OVA
    drives = [each for each in volumes.drives(cloud, server) if each.name != volumes.CD]
    files = destinations(file, len(drives))
    try:
        with ExitStack() as stack:
            work = Path(stack.enter_context(tempfile.TemporaryDirectory(".bob", ".", file.parent)))
            taken = snapshots.take(session, server, f"export-{secrets.token_hex(3)}")
            stack.callback(snapshots.discard, session, taken)
            mapped = map(cloud.block_storage.get_snapshot, taken.mapped) if taken.mapped else ()
            parts = {each.volume_id: each for each in (*taken.all_parts(cloud), *mapped)}
            written = []
            for number, drive in enumerate(drives, start=1):
                with ExitStack() as temporary:
                    image = taken.image
                    if drive.volume:
                        image = temporary.enter_context(_as_image(session, parts[drive.volume]))
                    _download(session, image, work / "download", drive.name)
                session.say(f"converting {drive.name}")
                target = work / f"disk{number}{'.vmdk' if is_ova else QCOW2}"
                size = drive.size * 2**30
                written.append(writing.convert(work / "download", image.disk_format, target, size))
            vm, made = _describe(session, server, taken.image), [each.file for each in written]
            if is_ova:
                writing.write_ova(vm, written, (made := [work / "vm.ova"])[0])
            for each, place in zip(made, files, strict=True):
                each.chmod(0o600)
                each.rename(place)
    except OSError as error:
        raise Permanent(f"cannot write {file}: {error.strerror or error}") from error
    if vm.firmware == "uefi" or vm.tpm:
        session.warn("an export holds neither UEFI variables nor a TPM's state")
    return files


def _describe(session: Session, server: Any, image: Any) -> Appliance:
    """Describe the VM's hardware, which the snapshot `image` inherits from the VM's image."""
    known, size = session.cloud.image.get(f"/images/{image.id}").json(), machines.size_of(server)
    macs = (each["OS-EXT-IPS-MAC:mac_addr"] for own in server.addresses.values() for each in own)
    specs = server.flavor.get("extra_specs") or {}
    return Appliance(
        name=server.name,
        disks=(),
        cores=size.cores,
        memory=size.memory,
        macs=tuple(dict.fromkeys(macs)),
        system=known.get("os_type", known.get("os_distro", "")),
        firmware=known.get("hw_firmware_type", "bios"),
        tpm=machines.TPM in server.metadata,
        secure_boot="required" in (known.get("os_secure_boot"), specs.get("os:secure_boot")),
        bus=known.get("hw_disk_bus", "virtio"),
        nic=known.get("hw_vif_model", "virtio"),
    )


@contextmanager
def _as_image(session: Session, snapshot: Any) -> Iterator[Any]:
    """Yield a temporary Glance image of a Cinder snapshot.

    Cinder exports a snapshot only as a volume, and a volume only as an image.
    """
    cinder, glance, name = session.cloud.block_storage, session.cloud.image, "bob-export"
    volume = cinder.create_volume(
        name=name, size=snapshot.size, snapshot_id=snapshot.id, metadata={"backup": "off"}
    )

    def uploaded() -> Any:
        session.say("copying a volume to Glance")
        return (found := cinder.get_volume(volume.id)).status != "uploading" and found

    with ExitStack() as stack:
        stack.callback(volumes.idle, cinder.get_volume, volume.id)
        stack.callback(cinder.delete_volume, volume.id)
        volumes.idle(cinder.get_volume, volume.id)
        ident = cinder.upload_volume_to_image(volume, name, disk_format="raw")["image_id"]
        stack.callback(glance.delete_image, ident)
        wait_for(uploaded, what="the volume's image", deadline=UPLOAD_SECONDS, interval=2.0)
        if (image := glance.get_image(ident)).status != "active":
            raise Permanent("Cinder cannot copy the volume", cure="See: bob service logs cinder")
        yield image


def _download(session: Session, image: Any, file: Path, name: str) -> None:
    """Download an image as a sparse file and verify it. A Ceph snapshot has no checksum."""
    digest = hashlib.new(image.hash_algo) if image.hash_value else None
    with file.open("wb") as sink:
        for piece in session.cloud.image.download_image(image, stream=True).iter_content(CHUNK):
            sink.seek(len(piece), os.SEEK_CUR) if piece == bytes(len(piece)) else sink.write(piece)
            if digest:
                digest.update(piece)
            session.say(units.progress(f"downloading {name}", sink.tell(), image.size))
        if sink.truncate() != image.size or (digest and digest.hexdigest() != image.hash_value):
            raise Permanent(f"the download of {name} is damaged", cure="Try again.")
