"""`bob approval`: define which requests need approval, and by whom."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from bob.commands._actions import ProjectOption, act, show
from bob.commands._cluster import ClusterOption, load_context
from bob.commands.project import DepartmentOption
from bob.console import Format, OutputOption

KindArgument = Annotated[
    str, typer.Argument(metavar="KIND", help="launch, resize, disk, delete or quota.")
]

app = typer.Typer(no_args_is_help=True, help="Define which requests need approval, and by whom.")


def register(parent: typer.Typer) -> None:
    """Add `bob approval`."""
    parent.add_typer(app, name="approval")


@app.command("set")
def set_(
    kind: KindArgument,
    by: Annotated[
        str,
        typer.Option(metavar="ROLES", help="In order, like project-admin,department-admin,admin."),
    ],
    project: ProjectOption = "",
    department: DepartmentOption = "",
    cluster: ClusterOption = None,
) -> None:
    """Require approval in a project, a department or everywhere, in OpenStack's API too."""
    act(cluster, "set-approval", kind=kind, by=by, project=project, department=department)


@app.command()
def rm(
    kind: KindArgument,
    project: ProjectOption = "",
    department: DepartmentOption = "",
    cluster: ClusterOption = None,
) -> None:
    """Remove a rule. Pending requests keep their approvers."""
    act(cluster, "remove-approval", kind=kind, project=project, department=department)


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the rules."""
    from bob.approvals.rules import read_all

    found = read_all(load_context(cluster).consul())
    cells = ((e.kind, e.name or "all projects", ", then ".join(e.approvers)) for e in found)
    show("approvals", [*map(asdict, found)], output, "KIND, IN, APPROVERS", cells)
