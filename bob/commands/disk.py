"""`bob disk`: the disks of the hosts, and what the storage does with them."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, operation
from bob.console import Format, OutputOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.state.operator_context import Context

SCHEMA = "bob/disks/1"

app = typer.Typer(no_args_is_help=True, help="See the disks of the hosts, and replace one.")


def register(parent: typer.Typer) -> None:
    """Add `bob disk …`."""
    parent.add_typer(app, name="disk")


@app.command("ls")
def list_disks(
    host: Annotated[str | None, typer.Argument(help="Only of this host.")] = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List the disks of the hosts: in use by the storage, empty, or with data of somebody else.

    The hosts are asked by SSH.
    """
    context = load_context(cluster)
    rows, errors = _look(context, host)
    view = {"schema": SCHEMA, "cluster": context.cluster, "disks": rows, "silent": sorted(errors)}
    console.emit(view, output, lambda: _draw(rows, errors))
    for error in errors.values():
        console.err.print(f"[yellow]warning:[/] {escape(error)}")


@app.command()
@operation()
def replace(
    disk: Annotated[str, typer.Argument(metavar="HOST:DISK", help="The old one, like n2:sdb.")],
    by: Annotated[
        str, typer.Option(metavar="DISK", help="The new one; else the next empty disk.")
    ] = "",
    *,
    options: Options,
) -> None:
    """Replace a disk of the storage; what it holds is copied to others first.

    Put the new disk in at any time: the robot waits for it.
    """
    host, name = host_and_disk(disk)
    rows, _ = _look(load_context(options.cluster), host)
    found = [row for row in rows if row["osd"] and name in (row["name"], row["disk"], row["osd"])]
    if not found:
        raise UsageError(
            f"{host} has no disk {name} that the storage uses", cure=f"See them: bob disk ls {host}"
        )
    params = {"osd": found[0]["uuid"], "node": host, "disk": found[0]["disk"], "by": by}
    options.run("replace-disk", disk, params=params, question=f"Take {name} of {host} out?")


def host_and_disk(text: str) -> tuple[str, str]:
    """The parts of HOST:DISK. Raises `UsageError`."""
    host, _, disk = text.partition(":")
    if not (host and disk):
        raise UsageError(f"{text}: write HOST:DISK, like n2:sdb")
    return host, disk


def _look(context: Context, host: str | None) -> tuple[list[dict[str, Any]], dict[str, str]]:
    """A row for each disk, and why hosts do not tell theirs: what the storage knows is there."""
    from bob.clients.ssh import make_fleet
    from bob.discovery import hardware
    from bob.storage.report import latest

    inventory = context.inventory()
    names = [node.name for node in inventory.nodes if host in (None, node.name)]
    if not names:
        raise UsageError(f"there is no host {host}", cure="See them: bob status")
    fleet = make_fleet(inventory, context.folder)
    try:
        found, errors = fleet.attempt(hardware.look, names)
    finally:
        fleet.close()
    storage, report = latest(context.consul())
    works = {disk.id: disk.up for disk in report.disks} if report else {}
    rows = []
    for name in names:
        own = {o.disk: (key, o) for key, o in storage.disks_of(name).items()} if storage else {}
        seen = {disk.alias: disk for disk in found[name].disks} if name in found else {}
        for alias in dict.fromkeys([*own, *seen]):
            key, osd = own.get(alias, ("", None))
            disk = seen.get(alias)
            state = "storage" if osd else disk.state if disk else ""
            if osd and name in found and not disk and not alias.startswith("file:"):
                state = "missing"
            rows.append(
                {
                    "host": name,
                    "name": disk.name if disk else alias.rsplit("/", 1)[-1],
                    "disk": alias,
                    "size": disk.size if disk else osd.size if osd else 0,
                    "state": state,
                    "osd": f"osd.{osd.id}" if osd and osd.id is not None else None,
                    "works": works.get(osd.id) if osd and osd.id is not None else None,
                    "uuid": key or None,
                }
            )
    return rows, {name: error.message for name, error in errors.items()}


def _draw(rows: list[dict[str, Any]], silent: Collection[str]) -> None:
    table = console.table("HOST", "DISK", "SIZE", "STATE", "LASTING NAME")
    for row in rows:
        state = f"{row['state']} ({row['osd']})" if row["osd"] else row["state"]
        if row["works"] is False:
            state += ", [red]does not work[/]"
        size = console.size(row["size"])
        table.add_row(row["host"], escape(row["name"]), size, state, escape(row["disk"]))
    console.out.print(table)
    failed = [r for r in rows if r["works"] is False and r["host"] not in silent]
    if failed:
        place = f"{failed[0]['host']}:{failed[0]['name']}"
        console.out.print(f"If a disk has failed: bob disk replace {escape(place)}")
