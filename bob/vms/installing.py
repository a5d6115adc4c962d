"""Launches a VM with an empty disk and an ISO in its CD drive. The disk boots once it has an OS."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

from bob.cloud import access, defaults
from bob.diskimages import download, hardware, sources
from bob.diskimages.files import Workspace
from bob.errors import UsageError
from bob.vms import images, launch, machines, snapshots, volumes
from bob.vms.launching import Launched
from bob.vms.session import Session

HARDWARE = ("hw_", "os_type", "os_secure_boot", "architecture")


def install(
    session: Session,
    request: launch.LaunchRequest,
    iso: str,
    chosen: hardware.Choices,
    work: Workspace,
    connect: Callable[[machines.Machine], machines.Machine] | None = None,
) -> list[Launched]:
    """Launch VMs that boot an installer. `iso` is a file, a URL or a Glance image."""
    cloud = session.cloud
    access.require(cloud, access.VOLUMES, "a CD drive")
    is_file = download.is_url(iso) or Path(iso).expanduser().exists()
    if cd := None if is_file else defaults.find_image(cloud, iso):
        name, kind, size = cd.name, cd.disk_format, -(-cd.size // 2**30)
        properties = _stored_hardware(session, cd, chosen)
    else:
        guest = sources.read([iso], work)
        name, kind, size = guest.name, guest.root.format, guest.root.gigabytes
        properties = hardware.properties(guest, chosen, installed=False)
        if kind == "iso" and not getattr(guest.boot, firmware := hardware.firmware(guest, chosen)):
            session.warn(f"{name} has no boot record for {firmware.upper()}")
    if kind != "iso":
        raise UsageError(f"{name} is not an ISO but {kind}", cure="Use: bob vm import FILE")
    flavor = launch.check(cloud, request, session.warn, properties, size)
    with ExitStack() as stack:
        if not cd:  # Cinder clones only raw images
            cd = images.upload(session, guest.root, f"CD {name}", {"disk_format": "raw"}, work)
            stack.callback(snapshots.discard_image, session, cd)
        zeros = work.save("an empty disk", [bytes(2**20)], 0, "creating")
        empty = images.send_file(session, zeros, "raw", f"disk for {name}", properties)
        stack.callback(snapshots.discard_image, session, empty)
        bus = properties.get("hw_cdrom_bus", "sata" if "hw_machine_type" in properties else "ide")
        drive = volumes.mapping(
            "image", size, cd.id, boot_index=1, device_type="cdrom", disk_bus=bus, tag=volumes.CD
        )
        metadata = {machines.IMAGE: name[:255], machines.USER: ""}
        made = session.create(replace(request, disks=(drive,), metadata=metadata), empty, flavor)
    made = [*map(connect, made)] if connect else made
    now = time.monotonic()
    return [Launched(each, now, now, "it runs an installer") for each in made]


def _stored_hardware(session: Session, image: Any, chosen: hardware.Choices) -> dict[str, str]:
    if chosen != hardware.Choices():
        raise UsageError(
            f"the hardware for the image {image.name} was set when it was added",
            cure="Give these options to bob images add, or pass the ISO's file.",
        )
    stored = session.cloud.image.get(f"/images/{image.id}").json()
    return {key: value for key, value in stored.items() if key.startswith(HARDWARE)}
