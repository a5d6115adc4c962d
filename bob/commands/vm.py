"""`bob vm`: the virtual machines of the cloud."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console
from bob.commands import _storage_gate
from bob.commands._cluster import ClusterOption, load_context
from bob.commands.launch import login
from bob.console import Format, OutputOption, YesOption

if TYPE_CHECKING:
    from contextlib import AbstractContextManager

    from bob.cloud.defaults import Cloud
    from bob.cloud.launch import Machine

STATES = {"runs": "running", "starts": "building", "is off": "stopped"}  # JSON keeps the keys
SCHEMA = "bob/vm/1"
LINES = 40

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The VM's name or id.")]


def register(app: typer.Typer) -> None:
    """Add `bob vm`."""
    group = typer.Typer(no_args_is_help=True, help="List, inspect and delete VMs.")
    for command in (ls, show, rm, console_):
        group.command("console" if command is console_ else None)(command)
    app.add_typer(group, name="vm")


def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the VMs."""
    from bob.cloud.launch import machines

    with _cloud(cluster) as cloud:
        found = machines(cloud)
    view = {"schema": SCHEMA, "machines": [_row(each) for each in found]}
    console.emit(view, output, lambda: _draw(found))


def show(
    name: NameArgument, cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Show a VM's host, address and errors."""
    from bob.cloud.launch import described, find

    with _cloud(cluster) as cloud:
        found = described(cloud, cloud.compute.get_server(find(cloud, name).id))
    row = _row(found)

    def draw() -> None:
        console.out.print(f"{found.name}: {found.image}, {found.size}", markup=False)
        console.out.print(f"  state    {STATES.get(found.state, found.state)}", markup=False)
        for title in ("host", "address", "user", "created", "id", "fault"):
            if row[title]:
                console.out.print(f"  {title:8} {row[title]}", markup=False)

    console.emit({"schema": SCHEMA, "machines": [row]}, output, draw)


def rm(
    names: Annotated[list[str], typer.Argument(metavar="NAME…", help="Names or ids.")],
    cluster: ClusterOption = None,
    yes: YesOption = False,
) -> None:
    """Delete VMs and their disks."""
    from bob.cloud.launch import find, remove

    _storage_gate.check_storage(load_context(cluster))
    with _cloud(cluster) as cloud:
        found = [find(cloud, name) for name in dict.fromkeys(names)]
        said = ", ".join(each.name for each in found)
        console.confirm(f"Delete {said}, with all data on the disk?", yes=yes)
        with console.err.status(f"deleting {said}"):
            remove(cloud, found)
    console.out.print(f"{said} deleted.", markup=False)


def console_(
    name: NameArgument,
    lines: Annotated[
        int, typer.Option("--lines", "-n", min=1, help="How many of the last lines to show.")
    ] = LINES,
    web: Annotated[
        bool, typer.Option("--web", help="Print the URL of the graphical console instead.")
    ] = False,
    cluster: ClusterOption = None,
) -> None:
    """Print the end of a VM's console log."""
    from bob.cloud.launch import find

    with _cloud(cluster) as cloud:
        server = find(cloud, name)
        if web:
            found = cloud.compute.create_console(server, "novnc") or {}
            console.out.print(found.get("url", ""), markup=False)
            return
        said = cloud.compute.get_server_console_output(server, length=lines) or {}
    console.out.print(said.get("output", "").rstrip(), markup=False)


def _cloud(cluster: str | None) -> AbstractContextManager[Cloud]:
    from bob.cloud.connection import connected

    return connected(login(load_context(cluster)))


def _row(machine: Machine) -> dict[str, Any]:
    size = machine.size
    return {
        "name": machine.name,
        "id": machine.id,
        "state": machine.state,
        "host": machine.host,
        "address": machine.address,
        "cores": size.cores,
        "memory": size.memory,
        "disk": size.disk,
        "image": machine.image,
        "user": machine.user,
        "created": machine.created,
        "fault": machine.fault,
    }


def _draw(found: list[Machine]) -> None:
    if not found:
        console.out.print("There are no VMs. Start one: bob launch")
        return
    table = console.table("NAME", "STATE", "HOST", "ADDRESS", "SIZE", "IMAGE")
    for each in found:
        state = STATES.get(each.state, each.state)
        table.add_row(each.name, state, each.host, each.address, str(each.size), each.image)
    console.out.print(table)
