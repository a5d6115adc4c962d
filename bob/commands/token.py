"""`bob token`: create, list and revoke API tokens."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from bob.commands._actions import ProjectOption, UserOption, act, scene_of, show
from bob.commands._cluster import ClusterOption
from bob.console import Format, OutputOption
from bob.durations import timestamp

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The token's name.")]

app = typer.Typer(no_args_is_help=True, help="Create, list and revoke API tokens.")


def register(parent: typer.Typer) -> None:
    """Add `bob token`."""
    parent.add_typer(app, name="token")


@app.command()
def add(
    name: NameArgument,
    role: Annotated[
        str, typer.Option("--role", metavar="ROLE", help="Any but department-admin.")
    ] = "member",
    expires: Annotated[str, typer.Option(metavar="TIME", help="Up to 3650d.")] = "90d",
    user: UserOption = "admin",
    project: ProjectOption = "",
    file: Annotated[
        Path | None, typer.Option("--file", "-f", help="Also write it as a clouds.yaml.")
    ] = None,
    cluster: ClusterOption = None,
) -> None:
    """Print a new token for the console's API and OpenStack. It is shown only once."""
    from bob.projects.users import Handout

    if file:
        Handout(file, "", {}).check()
    made = act(
        cluster, "add-token", name=name, role=role, expires=expires, user=user, project=project
    )
    typer.echo(made.secrets["token"])
    if file:
        file.touch(0o600, exist_ok=False)
        file.write_text(made.secrets["clouds.yaml"])


@app.command()
def ls(
    user: UserOption = "", cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """List the tokens of all users, or of one."""
    from bob.census.projects import place_names
    from bob.identity import accounts, roster, tokens

    scene = scene_of(cluster)
    api, names = scene.api(), place_names(scene.projects())
    people = [accounts.find(api, user)] if user else roster.read(api).users
    found = [(each.name, token) for each in people for token in tokens.read_all(api, each.id)]
    cells = (
        (who, e.name, e.role, names.get(e.project), timestamp(e.expires) if e.expires else "never")
        for who, e in found
    )
    rows = [{"user": who, **asdict(each)} for who, each in found]
    show("tokens", rows, output, "USER, TOKEN, ROLE, PROJECT, EXPIRES", cells)


@app.command()
def rm(name: NameArgument, user: UserOption = "admin", cluster: ClusterOption = None) -> None:
    """Revoke a token. It stops working within a minute."""
    act(cluster, "revoke-token", name=name, user=user)
