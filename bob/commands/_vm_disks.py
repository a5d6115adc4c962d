"""`bob vm disk`."""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands._cloud import CloudOption, vm_of
from bob.commands._tables import table
from bob.commands._vm_options import NameArgument
from bob.console import Format, OutputOption, YesOption
from bob.vms.values import parse_disk

if TYPE_CHECKING:
    from bob.vms.session import Session

SCHEMA = "bob/vm-disks/1"
DiskArgument = Annotated[str, typer.Argument(metavar="DISK", help="Like root, vdb or cd.")]
SizeArgument = Annotated[str, typer.Argument(metavar="SIZE", help="The total size, like 50GB.")]

app = typer.Typer(no_args_is_help=True, help="List, add, grow, move and delete a VM's disks.")


@app.command()
def ls(name: NameArgument, cluster: CloudOption = None, output: OutputOption = Format.TEXT) -> None:
    """List a VM's disks."""
    with vm_of(cluster, name, writes=False) as (session, server):
        _show(session, server, output)


@app.command()
def add(
    name: NameArgument,
    size: SizeArgument,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
    tier: Annotated[str, typer.Option(metavar="NAME", help="See: bob storage tier ls")] = "",
    encrypted: Annotated[bool, typer.Option("--encrypted", help="With LUKS.")] = False,
) -> None:
    """Add an empty disk. It is deleted with the VM."""
    from bob.actions import direct, vms
    from bob.vms import volumes

    gigabytes = parse_disk(size, "SIZE")
    with vm_of(cluster, name) as (session, server):
        with direct.changing(
            session, [server], vms.AddDisk, size=size, tier=tier, encrypted=encrypted
        ) as (server,):
            volumes.add(session, server, gigabytes, tier, encrypted)
        _show(session, server, output)


@app.command()
def grow(
    name: NameArgument,
    disk: DiskArgument,
    size: SizeArgument,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Grow a disk. For the root disk, a running VM reboots."""
    from bob.actions import direct, vms
    from bob.vms import volumes

    gigabytes = parse_disk(size, "SIZE")
    with vm_of(cluster, name) as (session, server):
        with direct.changing(session, [server], vms.GrowDisk, disk=disk, size=size) as (server,):
            volumes.grow(session, server, volumes.find(session.cloud, server, disk), gigabytes)
        _show(session, server, output)


@app.command()
def move(
    name: NameArgument,
    disk: DiskArgument,
    tier: Annotated[str, typer.Argument(help="See: bob storage tier ls")],
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Move a disk to another tier, while its VM runs."""
    from bob.actions import direct, vms
    from bob.vms import volumes

    with vm_of(cluster, name) as (session, server):
        with direct.changing(session, [server], vms.MoveDisk, disk=disk, tier=tier) as (server,):
            volumes.move(session, server, disk, tier)
        _show(session, server, output)


@app.command()
def rm(
    name: NameArgument,
    disk: DiskArgument,
    cluster: CloudOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Detach and delete a disk, or the CD."""
    from bob.actions import direct, vms
    from bob.vms import volumes

    with vm_of(cluster, name) as (session, server):
        drive = volumes.find(session.cloud, server, disk)
        which = f"{drive.name} of {name} ({drive.size} GiB, serial {drive.volume[:20] or 'none'})"
        console.confirm(f"Delete {which} with all its data?", yes=yes)
        with direct.changing(session, [server], vms.DeleteDisk, disk=disk) as (server,):
            volumes.remove(session, server, drive)
        _show(session, server, output)


def _show(session: Session, server: Any, output: Format) -> None:
    from bob.vms.volumes import drives

    found = drives(session.cloud, session.cloud.compute.get_server(server.id))
    cells = (
        (d.name, f"{d.size} GiB", d.volume, d.tier + ", encrypted" * d.encrypted) for d in found
    )
    drawn = table(("DISK", "SIZE", "VOLUME", "TIER"), cells)
    view = {"schema": SCHEMA, "disks": [asdict(each) for each in found]}
    console.emit(view, output, lambda: console.out.print(drawn))
