"""`bob share`: NFS shares for a project's VMs."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from bob import console
from bob.commands._actions import show
from bob.commands._cloud import CloudOption, tell
from bob.commands._project_services import ProjectOption, changing, reading
from bob.console import Format, OutputOption, YesOption

Name = Annotated[str, typer.Argument(help="The share.")]

app = typer.Typer(no_args_is_help=True, help="Share files between a project's VMs by NFS.")


def register(parent: typer.Typer) -> None:
    """Add `bob share`."""
    parent.add_typer(app, name="share")


@app.command()
def add(
    name: Name,
    size: Annotated[str, typer.Option(help="Like 100GB.")] = "",
    source: Annotated[
        str, typer.Option("--from", metavar="SHARE@SNAPSHOT", help="Start with a copy of this.")
    ] = "",
    network: Annotated[
        str, typer.Option(metavar="NAME", help="For the first share. Default: the project's own.")
    ] = "",
    project: ProjectOption = "",
    cluster: CloudOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Create a share, and print how to mount it."""
    from bob.project_services.shares import shares

    with changing(
        cluster, project, "add-share", name=name, size=size, source=source, on=network
    ) as (action, tenant):
        action.run(tenant)
        made = next(each for each in shares.listed(tenant) if each.name == name)
    text = f"In a VM with nfs-common: sudo mount --mkdir -t nfs4 {made.export} /mnt/{name}"
    console.emit({"schema": "bob/share/1", **asdict(made)}, output, lambda: tell(text))


@app.command()
def ls(
    project: ProjectOption = "", cluster: CloudOption = None, output: OutputOption = Format.TEXT
) -> None:
    """List the shares with their snapshots."""
    from bob.project_services import features
    from bob.project_services.shares import shares

    with reading(cluster, project, features.SHARES) as (tenant, names):
        found = shares.listed(tenant)
    cells = (
        (
            e.name,
            names.get(e.project),
            f"{e.size} GiB",
            e.state,
            e.export,
            ", ".join(s.name for s in e.snapshots),
        )
        for e in found
    )
    show(
        "shares",
        [*map(asdict, found)],
        output,
        "NAME, PROJECT, SIZE, STATE, EXPORT, SNAPSHOTS",
        cells,
    )


@app.command()
def grow(
    name: Name,
    size: Annotated[str, typer.Argument(help="The total size, like 200GB.")],
    project: ProjectOption = "",
    cluster: CloudOption = None,
) -> None:
    """Grow a share, while it is in use."""
    with changing(cluster, project, "grow-share", name=name, size=size) as (action, tenant):
        action.run(tenant)


@app.command()
def snapshot(
    name: Name,
    label: Annotated[str, typer.Argument(metavar="SNAPSHOT", help="Like monday.")],
    project: ProjectOption = "",
    cluster: CloudOption = None,
) -> None:
    """Take a snapshot. Guests read it in the share's hidden directory .snap."""
    with changing(cluster, project, "snapshot-share", name=name, snapshot=label) as (
        action,
        tenant,
    ):
        action.run(tenant)


@app.command()
def rm(
    name: Annotated[str, typer.Argument(help="A share, or SHARE@SNAPSHOT.")],
    project: ProjectOption = "",
    cluster: CloudOption = None,
    yes: YesOption = False,
) -> None:
    """Delete a share with its snapshots, or one snapshot."""
    with changing(cluster, project, "remove-share", yes=yes, name=name) as (action, tenant):
        action.run(tenant)
