"""`bob db`: how the database of the cloud services is, and a say in what its nodes do."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import Options, operation
from bob.console import Format, OutputOption

if TYPE_CHECKING:
    from bob.database.state import Database
    from bob.state.operator_context import Context

NodeArgument = Annotated[str, typer.Argument(metavar="NODE", help="A node of the database.")]

app = typer.Typer(no_args_is_help=True, help="See the database of the cloud services; back it up.")


def register(parent: typer.Typer) -> None:
    """Add `bob db …`."""
    parent.add_typer(app, name="db")


@app.command()
def status(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show who takes writes, how far each node is, and what may fail; exit code 9 if ill."""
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
            f"the database of {context.cluster} needs attention: {first}",
            cure="See what every node says and waits for: bob db explain",
        )


@app.command()
def explain(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Show everything that is known of each node, what it decides by that, and why."""
    from bob.commands._db_view import draw_explanation, explanation

    context, database = _look(cluster)
    view = explanation(context.cluster, database)
    console.emit(view, output, lambda: draw_explanation(view))


@app.command()
@operation()
def accept(node: NodeArgument, options: Options) -> None:
    """Let the database begin with the data of this node, whatever only others have.

    For when no way is safe and the nodes wait: `bob db explain` shows what each of them has. The
    data of the others is set aside on their disks. When no node has any data left, it begins with
    an empty database there.
    """
    from bob.database.state import refusal

    _, database = _look(options.cluster)
    if refused := refusal(database, node):
        raise refused
    if database.gone:
        question = (
            "All data of the database is gone. Begin with an empty one, and lose it for good?"
        )
        options.run("db-accept", node, params={"empty": True}, question=question)
    else:
        options.run("db-accept", node, question=f"Begin with the data of {node}?")


@app.command()
@operation()
def backup(
    to: Annotated[
        Path | None, typer.Option(metavar="FOLDER", help="Write it to this machine, too.")
    ] = None,
    *,
    options: Options,
) -> None:
    """Copy the database to another node now, and see that a server runs with the copy.

    The robot does the same by itself: `bob config show mariadb` tells how often.
    """
    from bob.database.carrying import fetch, file_of
    from bob.database.operations.db_backup import address, image_of, refuse_plain
    from bob.database.state import SERVICE
    from bob.errors import Temporary, UsageError
    from bob.state import backups

    if to and options.detach:
        raise UsageError("--to has to wait for the backup", cure="Leave --detach out.")
    if to and not to.is_dir():
        raise UsageError(f"{to} is no folder")
    context, database = _look(options.cluster)
    refuse_plain(database.plain)
    options.run("db-backup", SERVICE, question="Copy the database to another node?")
    if to is None:
        return
    newest = backups.read(context.consul(), SERVICE).find("last")
    if newest is None:
        raise Temporary("the backup is gone already", cure="bob db backups")
    file, image = file_of(to, newest), image_of(context.consul())
    where = address(context.nodes, newest.node)
    with console.err.status("") as progress:
        size = fetch(context.nomad(), image, newest, where, file, progress.update)
    console.err.print(f"{escape(str(file))}: {console.size(size)}; whoever reads it sees all data.")


@app.command("backups")
def list_backups(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the backups that the nodes keep, the newest first."""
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
        str, typer.Argument(metavar="BACKUP", help="Its id or a file; the newest if left out.")
    ] = "last",
    *,
    options: Options,
) -> None:
    """Make the database what it was when a backup was made; all nodes follow.

    The present data is set aside on the disk of each node, and nothing stops before a server has
    run with the backup.
    """
    from functools import partial

    from bob.database.backups import told
    from bob.database.carrying import bring, look_at
    from bob.database.operations.db_backup import address, image_of, refuse_plain
    from bob.database.state import SERVICE
    from bob.errors import UsageError
    from bob.state import backups

    context, database = _look(options.cluster)
    refuse_plain(database.plain)
    known, prepare, file = backups.read(context.consul(), SERVICE), None, Path(backup)
    if file.is_file():  # sent even if it is on record: that copy may be lost or damaged
        name, others = str(look_at(file)["backup"]), [each.id for each in known.backups]
        node = next((n for n in database.running if n != database.writer), database.members[0])
        where = (node, address(context.nodes, node), others)
        image = image_of(context.consul())
        prepare = partial(bring, context.nomad(), image, file, *where, console.err.print)
    elif found := known.find(backup):
        name, node = found.id, found.node
    else:
        raise UsageError(f"there is no backup {backup}", cure="See them: bob db backups")
    options.run(
        "db-restore", SERVICE, params={"backup": name, "node": node}, prepare=prepare,
        question=f"Put the database back to {told(name)}?",
    )  # fmt: skip


def _look(cluster: str | None) -> tuple[Context, Database]:
    """A cluster and its database. Raises `UsageError` when it has none."""
    from bob.database.state import look

    context = load_context(cluster)
    return context, look(context.consul())
