"""`bob host-group`: bind VMs or projects to some of the hosts."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from bob.commands._actions import operate, scene_of, show
from bob.commands._cluster import ClusterOption
from bob.commands._operation import Options, operation
from bob.console import Format, OutputOption

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="The group's name.")]

app = typer.Typer(no_args_is_help=True, help="Bind VMs or projects to some of the hosts.")


def register(parent: typer.Typer) -> None:
    """Add `bob host-group`."""
    parent.add_typer(app, name="host-group")


@app.command("set")
@operation()
def set_(
    name: NameArgument,
    hosts: Annotated[list[str], typer.Argument(metavar="HOST...", help="All of its hosts.")],
    projects: Annotated[
        str | None,
        typer.Option(metavar="NAME,...", help="Their VMs run only there. Default: as before."),
    ] = None,
    *,
    options: Options,
) -> None:
    """Create a host group, or replace its hosts."""
    from bob.cloud import host_groups

    if projects is None:
        scene = scene_of(options.cluster)
        own = (each for each in host_groups.read(scene.api()) if each.name == name)
        projects = ",".join(p for each in own for p in each.projects if p in scene.projects())
    operate(options, "set-host-group", name=name, hosts=" ".join(hosts), projects=projects)


@app.command()
def ls(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """List the host groups."""
    from bob.census import placement
    from bob.cloud import host_groups

    scene = scene_of(cluster)
    found = placement.groups(host_groups.read(scene.api()), scene.projects(), scene.vms())
    cells = ((e.name, ", ".join(e.hosts), ", ".join(e.projects), e.vms) for e in found)
    show("host-groups", [*map(asdict, found)], output, "NAME, HOSTS, PROJECTS, VMS", cells)


@app.command()
@operation()
def rm(name: NameArgument, options: Options) -> None:
    """Remove a host group to which no VM is bound, and unbind its projects."""
    operate(options, "remove-host-group", name=name)
