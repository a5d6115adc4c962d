"""`bob budget`: manage the prepaid budgets of projects."""

from __future__ import annotations

from typing import Annotated

import typer

from bob.commands._actions import act, show
from bob.commands._cluster import ClusterOption, load_context
from bob.console import Format, OutputOption, YesOption

ProjectArgument = Annotated[
    str, typer.Argument(metavar="PROJECT", help="Its name, or DEPARTMENT/NAME.")
]

app = typer.Typer(no_args_is_help=True, help="Manage the prepaid budgets of projects.")


def register(parent: typer.Typer) -> None:
    """Add `bob budget`."""
    parent.add_typer(app, name="budget")


@app.command("set")
def set_(
    project: ProjectArgument,
    amount: Annotated[str, typer.Argument(help="The total, including what is spent.")],
    cluster: ClusterOption = None,
) -> None:
    """Set or raise a budget. A new one counts from the first day of this month."""
    act(cluster, "set-budget", project=project, amount=amount)


@app.command()
def rm(project: ProjectArgument, cluster: ClusterOption = None, yes: YesOption = False) -> None:
    """Remove a budget, and unblock its project."""
    act(cluster, "remove-budget", yes=yes, project=project)


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the budgets, and what has been spent."""
    from bob.metering.budgets import read_all

    found = read_all(load_context(cluster).consul())
    rows = [
        {"project_id": ident, "blocked": e.used_up, **e.model_dump(mode="json")}
        for ident, e in found.items()
    ]
    cells = (
        (e.name, e.since, e.spent, f"{e.amount:.2f} {e.currency}", "blocked" if e.used_up else "ok")
        for e in found.values()
    )
    show("budgets", rows, output, "PROJECT, SINCE, SPENT, BUDGET, STATE", cells)
