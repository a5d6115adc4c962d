"""`bob request`: read and decide the requests that need approval."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from bob.commands._actions import act, show
from bob.commands._cloud import tell
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._quota_requests import CommentOption
from bob.console import Format, OutputOption
from bob.durations import timestamp
from bob.errors import UsageError

IdArgument = Annotated[str, typer.Argument(metavar="ID", help="As in bob request ls.")]

app = typer.Typer(no_args_is_help=True, help="Read and decide the requests that need approval.")


def register(parent: typer.Typer) -> None:
    """Add `bob request`."""
    parent.add_typer(app, name="request")


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the requests, oldest first."""
    from bob.approvals.store import read_all

    found = read_all(load_context(cluster).consul())
    cells = ((e.id, e.title, e.project_name, e.user, e.state, e.awaits) for e in found)
    show(
        "requests",
        [*map(asdict, found)],
        output,
        "ID, REQUEST, PROJECT, FROM, STATE, AWAITS",
        cells,
    )


@app.command("show")
def show_(
    ident: IdArgument, cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Show a request with its decisions and comments."""
    from bob.approvals.store import read

    if (found := read(load_context(cluster).consul(), ident)) is None:
        raise UsageError(f"there is no request {ident!r}", cure="See: bob request ls")
    if output is Format.TEXT:
        tell(f"{found.title} ({found.state}): {found.command}")
    cells = [(timestamp(found.at), found.user, "requested", found.reason)]
    cells += ((timestamp(each.at), each.user, each.what, each.text) for each in found.events)
    show("requests", [asdict(found)], output, "TIME, USER, EVENT, TEXT", cells)


@app.command()
def approve(ident: IdArgument, comment: CommentOption = "", cluster: ClusterOption = None) -> None:
    """Approve a request's next step. After the last one, the robot runs it."""
    act(cluster, "approve", request=ident, comment=comment)


@app.command()
def refuse(ident: IdArgument, comment: CommentOption = "", cluster: ClusterOption = None) -> None:
    """Refuse a request."""
    act(cluster, "refuse", request=ident, comment=comment)


@app.command()
def comment(
    ident: IdArgument,
    text: Annotated[str, typer.Argument(help="Shown to the project.")],
    cluster: ClusterOption = None,
) -> None:
    """Add a comment to a request."""
    act(cluster, "comment", request=ident, comment=text)
