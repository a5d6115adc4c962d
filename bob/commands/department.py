"""`bob department`: manage the quotas that department admins divide."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from bob.commands import project as projects
from bob.commands._actions import act, scene_of, show
from bob.commands._cloud import warn
from bob.commands._cluster import ClusterOption
from bob.console import Format, OutputOption

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The department.")]

app = typer.Typer(no_args_is_help=True, help="Manage the quotas that department admins divide.")


def register(parent: typer.Typer) -> None:
    """Add `bob department`."""
    parent.add_typer(app, name="department")


@app.command("set")
def set_(
    name: NameArgument,
    cores: projects.CoresOption = None,
    memory: projects.MemoryOption = None,
    disk: projects.DiskOption = None,
    addresses: projects.AddressesOption = None,
    off: Annotated[bool, typer.Option("--off", help="Remove its quota.")] = False,
    cluster: ClusterOption = None,
) -> None:
    """Limit the sum of the quotas of a department's projects. Limits not given stay."""
    act(
        cluster,
        "set-department-quota",
        department=name,
        cores=cores,
        memory=memory,
        disk=disk,
        addresses=addresses,
        off=off,
    )


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the departments with their use, what their projects may use, and their quota."""
    from bob.identity import departments

    api = scene_of(cluster).api()
    found = [departments.read(api, each) for each in departments.domains(api)]

    def cell(limits: dict[str, int], key: str) -> str | None:
        return (
            f"{limits[key] / (1024 if key == 'memory' else 1):g}"
            if limits.get(key, -1) >= 0
            else None
        )

    cells = (
        (each.name, unit, *(cell(its, key) for its in (each.used, each.allotted, each.quota)))
        for each in found
        for key, unit in departments.UNITS.items()
    )
    rows = [asdict(each) | {"excess": each.excess} for each in found]
    show("departments", rows, output, "DEPARTMENT, RESOURCE, USED, ALLOTTED, QUOTA", cells)
    for over in (each for each in found if each.excess):
        warn(f"{over.name} exceeds its quota by {over.excess}")
