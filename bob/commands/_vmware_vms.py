"""The commands of `bob vmware` on one VM."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _vm_options
from bob.commands._actions import operate
from bob.commands._cloud import spinner, tell
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, operation
from bob.console import Format, OutputOption
from bob.durations import timestamp

if TYPE_CHECKING:
    from bob.diskimages.vcenter import Vcenter
    from bob.vmware.items import Item

VcenterOption = Annotated[str, typer.Option(metavar="NAME", help="Default: the only one.")]
Vm = Annotated[str, typer.Argument(metavar="VM", help="Its name, path or id in the vCenter.")]
Snapshot = Annotated[str, typer.Argument(metavar="SNAPSHOT", help="The snapshot's name.")]
Hard = Annotated[bool, typer.Option("--hard", help="Do not ask the guest.")]
Datastore = Annotated[str, typer.Option(metavar="NAME", help="The datastore for its disks.")]


@contextmanager
def connected(cluster: str | None, vcenter: str) -> Iterator[tuple[str, Vcenter, list[Item]]]:
    """Yield a registered vCenter's name, a session with it, and its inventory."""
    from bob.vmware import records, sense

    source = records.find(load_context(cluster).management(), vcenter)
    with spinner() as say:
        say(f"reading {source.name}")
        with source.connect() as server:
            yield source.name, server, sense.inventory(server)


def _act(options: Options, vcenter: str, verb: str, vm: str, **fields: Any) -> None:
    """Run an action on a VM. Only a destructive one asks for confirmation."""
    from bob.actions.registry import ACTIONS
    from bob.vmware import items

    with connected(options.cluster, vcenter) as (source, _, known):
        found = items.find(known, vm, items.VM)
    options = replace(options, yes=options.yes or not ACTIONS[f"vmware-{verb}"].destructive)
    operate(options, f"vmware-{verb}", vcenter=source, id=found.id, name=found.name, **fields)


def show(
    vm: Vm,
    vcenter: VcenterOption = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show a VM with its snapshots and the links to its console."""
    from bob.vmware import items, sense

    with connected(cluster, vcenter) as (_, server, known):
        more = sense.details(server, found := items.find(known, vm, items.VM))

    def draw() -> None:
        tell(f"{found.path} ({found.id}) is {found.state} on {found.host}")
        for each in more.snapshots:
            tell(f"  snapshot {each.name} ({each.id}), {timestamp(each.created)}")
        typer.echo(f"Console: {more.web_console}\nVMware Remote Console: {more.remote_console}")

    console.emit({"schema": "bob/vmware-vm/1", **asdict(found), **asdict(more)}, output, draw)


@operation()
def create(
    name: Annotated[str, typer.Argument(metavar="NAME", help="The new VM's name.")],
    on: Annotated[str, typer.Argument(metavar="HOST", help="A host, or a cluster with DRS.")],
    template: Annotated[str, typer.Option(metavar="NAME", help="Clone this template or VM.")] = "",
    cores: _vm_options.CoresOption = None,
    memory: _vm_options.MemoryOption = None,
    disk: _vm_options.DiskOption = None,
    datastore: Datastore = "",
    port_group: Annotated[str, typer.Option(metavar="NAME", help="Default: VM Network.")] = "",
    guest_id: Annotated[str, typer.Option(metavar="ID", help="Like debian12_64Guest.")] = "",
    vcenter: VcenterOption = "",
    *,
    options: Options,
) -> None:
    """Create a VM from a template or with an empty disk, and leave it powered off."""
    from bob.vmware import records

    operate(
        replace(options, yes=True),
        "vmware-create",
        vcenter=records.find(load_context(options.cluster).management(), vcenter).name,
        name=name,
        on=on,
        template=template,
        cores=cores,
        memory=memory,
        disk=disk,
        datastore=datastore,
        port_group=port_group,
        guest_id=guest_id,
    )


@operation()
def start(vm: Vm, vcenter: VcenterOption = "", *, options: Options) -> None:
    """Power a VM on, or resume it."""
    _act(options, vcenter, "start", vm)


@operation()
def stop(vm: Vm, hard: Hard = False, vcenter: VcenterOption = "", *, options: Options) -> None:
    """Shut a VM down through VMware Tools."""
    _act(options, vcenter, "stop", vm, hard=hard)


@operation()
def restart(vm: Vm, hard: Hard = False, vcenter: VcenterOption = "", *, options: Options) -> None:
    """Reboot a VM through VMware Tools."""
    _act(options, vcenter, "restart", vm, hard=hard)


@operation()
def suspend(vm: Vm, vcenter: VcenterOption = "", *, options: Options) -> None:
    """Suspend a VM."""
    _act(options, vcenter, "suspend", vm)


@operation()
def migrate(
    vm: Vm,
    to: Annotated[
        str, typer.Argument(metavar="[HOST]", help="A host, or a cluster with DRS.")
    ] = "",
    datastore: Datastore = "",
    vcenter: VcenterOption = "",
    *,
    options: Options,
) -> None:
    """Move a VM to another host or datastore, by vMotion if it is running."""
    _act(options, vcenter, "migrate", vm, to=to, datastore=datastore)


@operation()
def snapshot(
    vm: Vm,
    name: Snapshot,
    memory: Annotated[bool, typer.Option("--memory", help="Include its memory.")] = False,
    vcenter: VcenterOption = "",
    *,
    options: Options,
) -> None:
    """Take a snapshot of a VM."""
    _act(options, vcenter, "snapshot", vm, snapshot=name, memory=memory)


@operation()
def revert(vm: Vm, name: Snapshot, vcenter: VcenterOption = "", *, options: Options) -> None:
    """Revert a VM to a snapshot. Later changes are lost."""
    _act(options, vcenter, "revert", vm, snapshot=name)


@operation()
def delete_snapshot(
    vm: Vm, name: Snapshot, vcenter: VcenterOption = "", *, options: Options
) -> None:
    """Delete a snapshot of a VM."""
    _act(options, vcenter, "delete-snapshot", vm, snapshot=name)


@operation()
def rm(vm: Vm, vcenter: VcenterOption = "", *, options: Options) -> None:
    """Delete a VM that is powered off, with its disks."""
    _act(options, vcenter, "rm", vm)


COMMANDS = (
    show,
    create,
    start,
    stop,
    restart,
    suspend,
    migrate,
    snapshot,
    revert,
    delete_snapshot,
    rm,
)
