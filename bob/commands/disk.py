"""`bob disk`: list the hosts' disks, and replace Ceph disks."""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console, units
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, operation
from bob.console import Format, OutputOption
from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.state.operator_context import Context
    from bob.storage.record import Storage

SCHEMA = "bob/disks/1"

app = typer.Typer(no_args_is_help=True, help="List the hosts' disks, and replace one.")


def register(parent: typer.Typer) -> None:
    """Add `bob disk …`."""
    parent.add_typer(app, name="disk")


@app.command("ls")
def list_disks(
    host: Annotated[str | None, typer.Argument(help="Only this host.")] = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List the hosts' disks, by SSH: used by Ceph, empty, or with other data."""
    context = load_context(cluster)
    rows, errors = _look(context, host)
    view = {"schema": SCHEMA, "cluster": context.cluster, "disks": rows, "silent": sorted(errors)}
    console.emit(view, output, lambda: _draw(rows, errors))
    for error in errors.values():
        console.err.print(f"[yellow]warning:[/] {escape(error)}")


@app.command()
@operation()
def replace(
    disk: Annotated[str, typer.Argument(metavar="HOST:DISK", help="The old disk, like n2:sdb.")],
    by: Annotated[
        str,
        typer.Option(metavar="DISK", help="The new disk. Default: an empty one of similar size."),
    ] = "",
    wipe: Annotated[
        list[str] | None,
        typer.Option(metavar="DISK", help="For an SSD with DBs: each HDD that is rebuilt with it."),
    ] = None,
    *,
    options: Options,
) -> None:
    """Drain a Ceph disk and replace it.

    Insert the new disk at any time: the robot waits for it.
    """
    from bob.storage.listing import names_of
    from bob.storage.requests import replace_db, replace_disk

    host, name = host_and_disk(disk)
    context = load_context(options.cluster)
    rows, _ = _look(context, host)
    if ssd := next((row for row in rows if row.get("db_of") and name in names_of(row)), None):
        for each in replace_db(rows, _storage(context)[0], ssd, by, wipe or ()):
            options.submit(each, f"Erase {each.target}, and rebuild it with its DB on {by}?")
        return
    if wipe:
        raise UsageError("--wipe applies only to an SSD with DBs", cure="Leave it out.")
    found = [row for row in rows if row["osd"] and name in names_of(row)]
    if not found:
        raise UsageError(
            f"Ceph uses no disk {name} on {host}", cure=f"List them: bob disk ls {host}"
        )
    request = replace_disk(disk, _storage(context)[0], found[0], by)
    options.submit(request, f"Remove the disk {name} of {host} from Ceph?")


def _storage(context: Context) -> tuple[Storage, dict[int, bool]]:
    """Return the storage record (empty without Ceph), and whether each OSD is up."""
    from bob.storage.record import Storage
    from bob.storage.report import latest

    storage, report = latest(context.consul())
    return storage or Storage(), {disk.id: disk.up for disk in report.disks} if report else {}


def host_and_disk(text: str) -> tuple[str, str]:
    """Split HOST:DISK. Raises `UsageError`."""
    host, _, disk = text.partition(":")
    if not (host and disk):
        raise UsageError(f"{text}: expected HOST:DISK, like n2:sdb")
    return host, disk


def _look(context: Context, host: str | None) -> tuple[list[dict[str, Any]], dict[str, str]]:
    """Return one row per disk, and the error of each host that could not be inspected.

    The Ceph disks of such a host are still listed, from the storage record.
    """
    from bob.clients.ssh import make_fleet
    from bob.discovery import hardware
    from bob.storage.disks import mark_shared
    from bob.storage.listing import rows_of

    inventory = context.inventory()
    names = [node.name for node in inventory.nodes if host in (None, node.name)]
    if not names:
        raise UsageError(f"there is no host {host}", cure="List them: bob status")
    fleet = make_fleet(inventory, context.folder)
    try:
        found, errors = fleet.attempt(hardware.look, names)
    finally:
        fleet.close()
    storage, works = _storage(context)
    seen = mark_shared({name: each.disks for name, each in found.items()})
    rows = [row for name in names for row in rows_of(name, seen.get(name), storage, works)]
    return rows, {name: error.message for name, error in errors.items()}


def _draw(rows: list[dict[str, Any]], silent: Collection[str]) -> None:
    table = console.table("HOST", "DISK", "SIZE", "STATE", "STABLE NAME")
    for row in rows:
        osds = row["osd"] or ", ".join(row.get("db_of", ()))
        state = f"{row['state']} ({osds})" if osds else row["state"]
        if row["works"] is False:
            state += ", [red]failed[/]"
        size = units.decimal(row["size"])
        table.add_row(row["host"], escape(row["name"]), size, state, escape(row["disk"]))
    console.out.print(table)
    failed = [r for r in rows if r["works"] is False and r["host"] not in silent]
    failed = [r for r in rows if r.get("db_of") and r["state"] == "missing"] or failed
    if failed:
        place = f"{failed[0]['host']}:{failed[0]['name']}"
        console.out.print(f"If a disk has failed: bob disk replace {escape(place)}")
