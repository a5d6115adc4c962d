"""`bob db`: inspect, back up and recover the cloud's MariaDB Galera cluster."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.markup import escape

from bob import console, units
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, operation
from bob.console import Format, OutputOption

if TYPE_CHECKING:
    from bob.database.state import Database
    from bob.state.operator_context import Context

NodeArgument = Annotated[str, typer.Argument(metavar="NODE", help="A database node.")]

app = typer.Typer(
    no_args_is_help=True, help="Inspect, back up and recover the MariaDB Galera cluster."
)


def register(parent: typer.Typer) -> None:
    """Add `bob db …`."""
    parent.add_typer(app, name="db")


@app.command()
def status(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show the Galera writer, replication state and redundancy. Exits 9 if degraded."""
    import time

    from bob.commands._db_view import draw_status, status_view
    from bob.database.state import SERVICE
    from bob.errors import Degraded
    from bob.state import backups

    context, database = _look(cluster)
    known = backups.read(context.consul(), SERVICE)
    view = status_view(context.cluster, database, known, time.time())
    console.emit(view, output, lambda: draw_status(view))
    if view["complaints"]:
        first = console.first_of(view["complaints"])
        raise Degraded(
            f"the database of {context.cluster} is degraded: {first}",
            cure="For the state of each node: bob db explain",
        )


@app.command()
def explain(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show each node's state, its decision and the reason."""
    from bob.commands._db_view import draw_explanation, explanation

    context, database = _look(cluster)
    view = explanation(context.cluster, database)
    console.emit(view, output, lambda: draw_explanation(view))


@app.command()
@operation()
def accept(node: NodeArgument, options: Options) -> None:
    """Bootstrap Galera from this node. Newer writes on other nodes are lost.

    Use it when the nodes cannot recover safely; `bob db explain` compares them. The other nodes set
    their data aside. If no node has data, the database starts empty.
    """
    from bob.database.state import refusal

    _, database = _look(options.cluster)
    if refused := refusal(database, node):
        raise refused
    if database.gone:
        question = "No node has any data. Bootstrap an empty database and give up the old data?"
        options.run("db-accept", node, params={"empty": True}, question=question)
    else:
        options.run("db-accept", node, question=f"Bootstrap Galera from {node}?")


@app.command()
@operation()
def backup(
    to: Annotated[
        Path | None, typer.Option(metavar="DIR", help="Also download it into this directory.")
    ] = None,
    *,
    options: Options,
) -> None:
    """Back up the database to another node, and verify the backup.

    The robot also does this on a schedule: see `bob config get mariadb`.
    """
    from bob.database.carrying import fetch, file_of
    from bob.database.operations.db_backup import address, image_of, refuse_plain
    from bob.database.state import SERVICE
    from bob.errors import Temporary, UsageError
    from bob.state import backups

    if to and options.detach:
        raise UsageError("--to cannot be combined with --detach", cure="Leave out --detach.")
    if to and not to.is_dir():
        raise UsageError(f"{to} is not a directory")
    context, database = _look(options.cluster)
    refuse_plain(database.plain)
    options.run("db-backup", SERVICE, question="Back up the database to another node?")
    console.err.print("Not included: VM disks, volumes, images and secrets. For all: bob backups")
    if to is None:
        return
    newest = backups.read(context.consul(), SERVICE).find("last")
    if newest is None:
        raise Temporary("the backup has already been deleted", cure="bob db backups")
    file, image = file_of(to, newest), image_of(context.consul())
    where = address(context.nodes, newest.node)
    with console.err.status("") as progress:
        size = fetch(context.nomad(), image, newest, where, file, progress.update)
    console.err.print(
        f"{escape(str(file))}: {units.decimal(size)}. It is not encrypted: protect it like the "
        "database."
    )


@app.command("backups")
def list_backups(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the database backups, newest first."""
    from bob.commands._db_view import backups_view, draw_backups
    from bob.database.state import SERVICE
    from bob.state import backups

    context = load_context(cluster)
    view = backups_view(context.cluster, backups.read(context.consul(), SERVICE))
    console.emit(view, output, lambda: draw_backups(view))


@app.command()
@operation()
def restore(
    backup: Annotated[
        str, typer.Argument(metavar="BACKUP", help="A backup id or a file. Default: the newest.")
    ] = "last",
    *,
    options: Options,
) -> None:
    """Restore the database from a backup, on all nodes.

    The backup is verified before anything stops, and the current data is set aside.
    """
    from functools import partial

    from bob.database.backups import told
    from bob.database.carrying import bring, look_at
    from bob.database.operations.db_backup import address, image_of, refuse_plain
    from bob.database.state import SERVICE
    from bob.errors import UsageError
    from bob.releases import UNRECORDED
    from bob.services.release import release_of
    from bob.state import backups

    context, database = _look(options.cluster)
    refuse_plain(database.plain)
    known, prepare, file = backups.read(context.consul(), SERVICE), None, Path(backup)
    if file.is_file():  # upload even a known backup: the cluster's copy may be lost or damaged
        label, others = look_at(file), [each.id for each in known.backups]
        name, release = str(label["backup"]), label.get("release", UNRECORDED)
        node = next((n for n in database.running if n != database.writer), database.members[0])
        where = (node, address(context.nodes, node), others)
        image = image_of(context.consul())
        prepare = partial(bring, context.nomad(), image, file, *where, console.err.print)
    elif found := known.find(backup):
        name, node, release = found.id, found.node, found.release
    else:
        raise UsageError(f"there is no backup {backup}", cure="List them: bob db backups")
    other = {} if release == release_of(context.consul()) else {"other_release": release}
    options.run(
        "db-restore",
        SERVICE,
        params={"backup": name, "node": node, **other},
        prepare=prepare,
        question=f"Restore the database to {told(name)}?",
    )


def _look(cluster: str | None) -> tuple[Context, Database]:
    """Return a cluster's context and database state. Raises `UsageError` without a database."""
    from bob.database.state import look

    context = load_context(cluster)
    return context, look(context.consul())
