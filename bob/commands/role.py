"""`bob role`: give roles to users and groups."""

from __future__ import annotations

from typing import Annotated

import typer

from bob.commands._actions import ROLES, GroupOption, ProjectOption, UserOption, act, scene_of, show
from bob.commands._cluster import ClusterOption
from bob.commands.project import DepartmentOption
from bob.console import Format, OutputOption

RoleArgument = Annotated[str, typer.Argument(metavar="ROLE", help=ROLES)]

app = typer.Typer(no_args_is_help=True, help="Give roles to users and groups.")


def register(parent: typer.Typer) -> None:
    """Add `bob role`."""
    parent.add_typer(app, name="role")


@app.command()
def add(
    role: RoleArgument,
    user: UserOption = "",
    group: GroupOption = "",
    project: ProjectOption = "",
    department: DepartmentOption = "",
    cluster: ClusterOption = None,
) -> None:
    """Give a role in a project, in a department, or for auditor and admin in the whole cloud."""
    act(
        cluster,
        "add-role",
        role=role,
        user=user,
        group=group,
        project=project,
        department=department,
    )


@app.command()
def rm(
    role: RoleArgument,
    user: UserOption = "",
    group: GroupOption = "",
    project: ProjectOption = "",
    department: DepartmentOption = "",
    cluster: ClusterOption = None,
) -> None:
    """Remove a role."""
    act(
        cluster,
        "remove-role",
        role=role,
        user=user,
        group=group,
        project=project,
        department=department,
    )


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List who has which role where."""
    from bob.census.projects import place_names
    from bob.identity import grants

    names = place_names((scene := scene_of(cluster)).projects())
    rows = [
        {
            "name": e.actor.name,
            "kind": e.actor.kind,
            "role": e.role,
            "place": names.get(e.scope, e.scope),
        }
        for e in grants.read_all(scene.api())
    ]
    show("roles", rows, output, "NAME, KIND, ROLE, IN", (each.values() for each in rows))
