"""The part of `bob images` for VM images."""

from __future__ import annotations

from shlex import quote
from typing import Annotated, Any

import typer

from bob import console, units
from bob.commands import _vm_options as options
from bob.commands._cloud import CloudOption, connect, spinner, tell, warn
from bob.commands._tables import table
from bob.console import Format, OutputOption, YesOption
from bob.errors import BobError, UsageError
from bob.vms import values

SCHEMA = "bob/images/1"


def add(
    source: Annotated[
        str, typer.Argument(metavar="FILE|URL", help="A disk image or ISO, also compressed.")
    ],
    name: Annotated[str, typer.Option(help="The image name. Default: the file name.")] = "",
    user: Annotated[
        str, typer.Option(help="The login user; detected for most distributions.")
    ] = "",
    checksum: options.SumOption = "",
    firmware: options.FirmwareOption = None,
    secure_boot: options.SecureBootOption = False,
    tpm: options.TpmOption = False,
    bus: options.BusOption = None,
    max_unpacked: options.UnpackedOption = options.MAX_UNPACKED,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Upload a VM image, for bob launch --image NAME."""
    from bob.diskimages import download, files, sources
    from bob.vms import images
    from bob.vms.machines import user_of_name

    name, chosen = name or sources.name_of(source), options.choices(firmware, secure_boot, tpm, bus)
    if download.is_url(source):  # check the name before downloading
        with connect(cluster, writes=True) as session:
            images.check_name(session.cloud, name)
    with spinner() as say, files.workspace(values.parse_limit(max_unpacked), say) as work:
        found = images.examine(source, checksum, chosen, work)
        user = user or user_of_name(f"{name} {download.file_name(source)}")
        with connect(cluster, writes=True, say=say) as session:
            image = images.add(session, found, name, user, work)
    added = {
        "name": name,
        "id": image.id,
        "format": found.format,
        "architecture": image.architecture or "",
        "os_admin_user": user,
        "firmware": found.properties.get("hw_firmware_type", "bios"),
    }
    if not user and found.format != "iso":
        warn(f"no login user is known for {name}, so Bob cannot test SSH; --user names one")

    def draw() -> None:
        facts = found.format, "UEFI" * (added["firmware"] == "uefi"), user and f"user {user}"
        tell(f"Added the image {name} ({', '.join(filter(None, facts))}).")
        tell(f"  bob launch --{'iso' if found.format == 'iso' else 'image'} {quote(name)}")

    console.emit({"schema": SCHEMA, "added": added}, output, draw)


def rm(names: options.NamesArgument, cluster: CloudOption = None, yes: YesOption = False) -> None:
    """Delete VM images. VMs that were launched from them keep running."""
    from bob.vms import images, snapshots

    with connect(cluster, writes=True) as session:
        found = [images.find(session.cloud, name) for name in dict.fromkeys(names)]
        console.confirm(f"Delete {', '.join(names)}?", yes=yes)
        for image in found:
            session.say(f"deleting {image.name}")
            snapshots.remove(session.cloud, snapshots.Snapshot(image))
    tell(f"{', '.join(names)} deleted.")


def listed(cluster: str | None) -> list[dict[str, Any]]:
    """Return one row per VM image."""
    from bob.vms.images import rows

    with connect(cluster) as session:
        return rows(session.cloud)


def listed_if_served(cluster: str | None) -> list[dict[str, Any]] | None:
    """List the VM images, or return None if no cloud is up.

    That is not an error, because service images must be listable before a cloud exists.
    """
    from bob.state.operator_context import Context

    try:
        catalog = Context.load(cluster).consul().catalog
        needed = map(catalog.service, ("glance", "keystone", "haproxy", "mariadb"))
        up = all(any(instance.passing for instance in each) for each in needed)
        return listed(cluster) if up else None
    except BobError as error:
        if not isinstance(error, UsageError):
            warn(f"VM images are not listed: {error}")
        return None


def draw(rows: list[dict[str, Any]]) -> None:
    """Print the VM images as a table."""
    cells = (
        (r["name"], r["format"], units.binary(r["size"]), r["firmware"], r["user"], r["status"])
        for r in rows
    )
    console.out.print(table(("VM IMAGE", "FORMAT", "SIZE", "FIRMWARE", "USER", "STATUS"), cells))
