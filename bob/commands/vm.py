"""`bob vm`: the virtual machines of the cloud."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import (
    _vm_access,
    _vm_backups,
    _vm_disks,
    _vm_export,
    _vm_import,
    _vm_order,
    _vm_services,
    _vm_settings,
    _vm_snapshots,
    _vm_view,
)
from bob.commands import _vm_options as options
from bob.commands._cloud import CloudOption, connect, read_vms, tell
from bob.commands._vm_options import NameArgument, NamesArgument
from bob.commands._vm_view import SCHEMA
from bob.console import Format, OutputOption, YesOption
from bob.errors import UsageError
from bob.vms import values

if TYPE_CHECKING:
    from bob.actions.vms import OnVm
    from bob.vms.session import Session


def register(app: typer.Typer) -> None:
    """Add `bob vm`."""
    group = typer.Typer(no_args_is_help=True, help="Manage VMs: power, size, snapshots, backups.")
    own = ls, show, start, stop, restart, resize, move, bind, _vm_order.order, rm
    more = *_vm_snapshots.COMMANDS, *_vm_backups.COMMANDS, *_vm_access.COMMANDS
    settings = *_vm_settings.COMMANDS, *_vm_services.COMMANDS
    for command in (*own, *more, *settings, _vm_import.import_, _vm_export.export):
        group.command(command.__name__.rstrip("_"))(command)
    group.add_typer(_vm_disks.app, name="disk")
    group.add_typer(_vm_settings.app, name="nic")
    app.add_typer(group, name="vm")


def ls(cluster: CloudOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the VMs."""
    from bob.commands import _vm_list

    _vm_list.show(cluster, output)


def show(
    name: NameArgument, cluster: CloudOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Show a VM's host, address and errors."""
    found = read_vms(cluster, lambda reader: reader.one(name))
    row = _vm_view.row(found)

    def draw() -> None:
        tell(f"{found.name}: {found.image}, {found.size}")
        shown = row | {"state": _vm_view.state(found), "mac": ", ".join(found.macs)}
        for title in ("state", "host", "address", "mac", "user", "created", "id", "fault"):
            if shown[title]:
                tell(f"  {title:8} {shown[title]}")

    console.emit({"schema": SCHEMA, "machines": [row]}, output, draw)


def start(
    names: NamesArgument, cluster: CloudOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Start VMs."""
    from bob.actions import vms
    from bob.vms import actions

    _change(cluster, names, vms.Start, actions.start, output)


def stop(
    names: NamesArgument, cluster: CloudOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Shut VMs down. A guest that does not react is powered off after 60 s."""
    from bob.actions import vms
    from bob.vms import actions

    _change(cluster, names, vms.Stop, actions.stop, output, writes=False)


def restart(
    names: NamesArgument,
    hard: Annotated[bool, typer.Option("--hard", help="Reset without a shutdown.")] = False,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Reboot VMs, one after another."""
    from bob.actions import vms
    from bob.vms import actions

    _change(cluster, names, vms.Restart, partial(actions.restart, hard=hard), output, hard=hard)


def resize(
    name: NameArgument,
    cores: options.CoresOption = None,
    memory: options.MemoryOption = None,
    disk: options.DiskOption = None,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Change a VM's cores or memory, or grow its root disk. A running VM reboots."""
    from bob.actions import vms
    from bob.vms import actions

    size = cores or 0, values.parse_memory(memory), values.parse_disk(disk)
    if not any(size):
        raise UsageError("no new size was given", cure="Add --cores, --memory or --disk.")
    _change(
        cluster,
        [name],
        vms.Resize,
        lambda session, vm: actions.resize(session, vm, *size),
        output,
        cores=cores,
        memory=memory,
        disk=disk,
    )


def bind(
    name: NameArgument,
    group: Annotated[str, typer.Argument(help="A host group, or `any` to unbind it.")],
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Bind a VM to a host group. A running VM reboots."""
    from bob.actions.placement import Bind
    from bob.vms import actions

    _change(
        cluster, [name], Bind, partial(actions.bind, host_group=group), output, host_group=group
    )


def move(
    name: NameArgument,
    host: Annotated[str, typer.Argument(help="The target. Default: the scheduler's choice.")] = "",
    cold: Annotated[bool, typer.Option("--cold", help="Shut it down for the move.")] = False,
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Migrate a VM to another host: live if it is running."""
    from bob.actions import vms
    from bob.vms import actions

    _change(
        cluster,
        [name],
        vms.Move,
        partial(actions.move, host=host, cold=cold),
        output,
        host=host,
        cold=cold,
    )


def rm(names: NamesArgument, cluster: CloudOption = None, yes: YesOption = False) -> None:
    """Delete VMs with their disks, and the snapshots from `bob vm snapshot`."""
    from bob.actions import direct, vms
    from bob.vms import snapshots
    from bob.vms.machines import find

    with connect(cluster, writes=True) as session:
        found = [find(session.cloud, name) for name in dict.fromkeys(names)]
        theirs = snapshots.deleted_with(session.cloud, found)
        said = ", ".join(each.name for each in found)
        more = f" and in the snapshots ({len(theirs)})" if theirs else ""
        console.confirm(f"Delete {said}, with all data on the disks{more}?", yes=yes)
        with direct.changing(session, found, vms.Delete) as found:
            session.say(f"deleting {said}")
            snapshots.remove_vms(session, found, theirs)
    tell(f"{said} deleted.")


def _change(
    cluster: str | None,
    names: list[str],
    kind: type[OnVm],
    action: Callable[[Session, Any], Any],
    output: Format,
    *,
    writes: bool = True,
    **fields: Any,
) -> None:
    from bob.actions import direct
    from bob.vms.machines import described, find

    with connect(cluster, writes=writes) as session:
        found = [find(session.cloud, name) for name in dict.fromkeys(names)]
        changed = []
        for each in found:
            with direct.changing(session, [each], kind, **fields) as (server,):
                changed.append(described(session.cloud, action(session, server)))
    _vm_view.report(changed, output)
