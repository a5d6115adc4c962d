"""`bob vmware`: manage the VMs of a vCenter, and import them."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from bob import units
from bob.commands import _vm_options, _vmware_vms
from bob.commands._actions import ProjectOption, act, operate, scene_of, show
from bob.commands._cluster import ClusterOption
from bob.commands._operation import Options, operation
from bob.commands._passphrase import ask_secret
from bob.commands._vmware_vms import VcenterOption, connected
from bob.console import Format, OutputOption, YesOption
from bob.errors import PreflightRefused

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="A short name for the vCenter.")]


def register(parent: typer.Typer) -> None:
    """Add `bob vmware`."""
    group = typer.Typer(no_args_is_help=True, help="Manage the VMs of a vCenter, and import them.")
    for command in (register_, unregister, ls, *_vmware_vms.COMMANDS, import_):
        group.command(command.__name__.rstrip("_").replace("_", "-"))(command)
    parent.add_typer(group, name="vmware")


def register_(
    name: NameArgument,
    url: Annotated[str, typer.Argument(metavar="URL", help="vcenter://USER@HOST")],
    thumbprint: Annotated[
        str, typer.Option(metavar="SUM", help="Trust the certificate with this SHA-256.")
    ] = "",
    cluster: ClusterOption = None,
) -> None:
    """Test a vCenter's login and store it in the cluster. Prompts for the password."""
    password = ask_secret("Password", twice=False)
    act(cluster, "register-vcenter", name=name, url=url, password=password, thumbprint=thumbprint)


def unregister(name: NameArgument, cluster: ClusterOption = None, yes: YesOption = False) -> None:
    """Forget a vCenter's login. Its VMs stay as they are."""
    act(cluster, "unregister-vcenter", yes=yes, vcenter=name)


def ls(
    words: Annotated[
        list[str] | None,
        typer.Argument(metavar="[WORD]...", help="In the path, state, host, address or guest OS."),
    ] = None,
    kind: Annotated[
        str, typer.Option(help="data-center, cluster, host, vm, template, datastore or network.")
    ] = "",
    vcenter: VcenterOption = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List or search the vCenter's inventory."""
    from bob.vmware import items

    with connected(cluster, vcenter) as (_, _, known):
        found = items.search(known, " ".join(words or ()), kind)
    cells = (
        (e.kind, e.path, e.state, e.host, e.cores, e.memory and units.memory(e.memory), e.address)
        for e in found
    )
    titles = "KIND, PATH, STATE, HOST, CORES, MEMORY, ADDRESS"
    show("vmware-objects", [*map(asdict, found)], output, titles, cells)


@operation()
def import_(
    vms: Annotated[
        list[str], typer.Argument(metavar="VM...", help="Names, wildcards, or VM folders.")
    ],
    mapped: Annotated[
        list[str] | None,
        typer.Option("--map", metavar="OLD=NEW", help="A port group's network; * for all others."),
    ] = None,
    check: Annotated[bool, typer.Option("--check", help="Only report what will not work.")] = False,
    skip_blocked: Annotated[
        bool, typer.Option("--skip-blocked", help="Import the others if some cannot be.")
    ] = False,
    project: ProjectOption = "",
    snapshot: Annotated[
        str, typer.Option(metavar="NAME", help="Import this snapshot of each; the VMs may run.")
    ] = "",
    new_macs: Annotated[
        bool, typer.Option("--new-macs", help="For copies that run beside the originals.")
    ] = False,
    opened: _vm_options.OpenOption = None,
    vcenter: VcenterOption = "",
    *,
    options: Options,
) -> None:
    """Import VMs and boot them. A rerun skips those that are done. The sources are not changed."""
    from bob.vmware import items, planning, report

    choices = report.Choices(report.parse_map(mapped or ()), snapshot, new_macs)
    scene = scene_of(options.cluster)
    with connected(options.cluster, vcenter) as (source, server, known):
        cloud = planning.destination(scene.api(), scene.project(project or "admin").id)
        found = planning.verdicts(server, known, items.select(known, vms), choices, cloud)
    ready = [each.id for each in found if each.state == report.READY]
    blocked = 0 if skip_blocked else sum(each.state == report.BLOCKED for each in found)
    if check or blocked or not ready or options.output is Format.TEXT:
        cells = (
            (e.path, e.name, units.binary(e.size), e.state, "; ".join(e.obstacles + e.warnings))
            for e in found
        )
        titles = "VM, NEW NAME, DISKS, STATE, NOTES"
        show("vmware-imports", [*map(asdict, found)], options.output, titles, cells)
    if blocked:
        cure = "Fix what the report names, or add --skip-blocked."
        raise PreflightRefused(f"{blocked} of {len(found)} VMs cannot be imported", cure=cure)
    if ready and not check:
        operate(
            options,
            "vmware-import",
            vcenter=source,
            vms=" ".join(ready),
            project=project,
            map="\n".join(mapped or ()),
            snapshot=snapshot,
            new_macs=new_macs,
            open=",".join(opened or ()),
        )
