"""`bob vm snapshot`, `snapshots`, `rollback` and `clone`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _vm_view
from bob.commands._cloud import CloudOption, tell, vm_of
from bob.commands._tables import table
from bob.commands._vm_options import KeyOption, NameArgument, ssh_key
from bob.console import Format, OutputOption, YesOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.vms.snapshots import Snapshot

SCHEMA = "bob/vm-snapshots/1"


def snapshot(
    name: NameArgument,
    label: Annotated[str, typer.Argument(metavar="[SNAPSHOT]", help="Default: the time.")] = "",
    delete: Annotated[bool, typer.Option("--rm", help="Delete the snapshot instead.")] = False,
    cluster: CloudOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Take a snapshot of all disks of a VM, which keeps running."""
    from bob.actions import direct, vms
    from bob.vms import snapshots

    if delete and not label:
        raise UsageError("--rm needs a snapshot's name", cure=f"See: bob vm snapshots {name}")
    with vm_of(cluster, name) as (session, server):
        if delete:
            found = snapshots.find(session.cloud, server, label)
            console.confirm(f"Delete the snapshot {label} of {name}?", yes=yes)
            session.say(f"deleting {label}")
            with direct.changing(session, [server], vms.DeleteSnapshot, snapshot=label):
                snapshots.remove(session.cloud, found)
        else:
            with direct.changing(session, [server], vms.Snapshot, name=label) as (server,):
                found = snapshots.take(session, server, label)
    line = f"{'Deleted' if delete else 'Took'} the snapshot {found.name} of {server.name}."
    console.emit({"schema": SCHEMA, "snapshots": [_row(found)]}, output, lambda: tell(line))


def snapshots_(
    name: NameArgument, cluster: CloudOption = None, output: OutputOption = Format.TEXT
) -> None:
    """List a VM's snapshots."""
    from bob.vms.snapshots import listed

    with vm_of(cluster, name, writes=False) as (session, server):
        rows = [_row(each) for each in listed(session.cloud, server)]
    drawn = table(("NAME", "CREATED", "DISKS", "STATUS", "ID"), (each.values() for each in rows))
    console.emit({"schema": SCHEMA, "snapshots": rows}, output, lambda: console.out.print(drawn))


def rollback(
    name: NameArgument,
    label: Annotated[str, typer.Argument(metavar="[SNAPSHOT]", help="Default: the latest.")] = "",
    cluster: CloudOption = None,
    yes: YesOption = False,
    output: OutputOption = Format.TEXT,
) -> None:
    """Reset a VM's disks to a snapshot. A running VM reboots."""
    from bob.actions import direct, vms
    from bob.vms import snapshots
    from bob.vms.machines import described

    with vm_of(cluster, name) as (session, server):
        found = snapshots.find(session.cloud, server, label)
        since = f"{found.name!r} ({found.image.created_at})"
        console.confirm(f"Discard all that {name} has written since {since}?", yes=yes)
        with direct.changing(session, [server], vms.Rollback, snapshot=label) as (server,):
            machine = described(session.cloud, snapshots.rollback(session, server, found))
    _vm_view.report([machine], output)


def clone(
    name: NameArgument,
    new: Annotated[str, typer.Argument(help="The copy's name. Default: vm1, vm2 …")] = "",
    label: Annotated[
        str, typer.Option("--snapshot", metavar="NAME", help="Default: the disks as they are now.")
    ] = "",
    key: KeyOption = None,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Start a copy of a VM with all its disks, and with new addresses."""
    from bob.actions import direct, vms
    from bob.vms import cloning

    with vm_of(cluster, name) as (session, server):
        same = None if key else cloning.key_of(session, server)
        with direct.changing(session, [server], vms.Clone, name=new) as (server,):
            machine = cloning.clone(session, server, new, label, same or ssh_key(key))
    _vm_view.report([machine], output)


def _row(found: Snapshot) -> dict[str, Any]:
    image = found.image
    return {
        "name": found.name,
        "created": image.created_at,
        "disks": len(found.mapped) or 1 + found.expected,
        "status": image.status,
        "id": image.id,
    }


COMMANDS = snapshot, snapshots_, rollback, clone
