"""`bob vm order`."""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated

import typer

from bob.commands._actions import act, scene_of, show
from bob.commands._cluster import ClusterOption
from bob.console import Format, OutputOption
from bob.errors import UsageError


def order(
    name: Annotated[str, typer.Argument(help="The VM. Default: only list the order.")] = "",
    position: Annotated[
        int | None, typer.Argument(metavar="[N]", help="From 1 to 20, or 0 for none.")
    ] = None,
    delay: Annotated[
        str, typer.Option(metavar="DURATION", help="How long the next ones wait for it to boot.")
    ] = "",
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show or set the order in which VMs start after bob shutdown."""
    from bob.census import placement
    from bob.power.start_order import NAME, StartOrder
    from bob.vms.machines import id_of

    if name and position is None:
        raise UsageError("the position is missing", cure=f"Write: bob vm order {name} 1")
    vms = (scene := scene_of(cluster)).vms()
    if name:
        ident = id_of(name, {each.id: each.name for each in vms.ordered})
        act(cluster, "vm-order", vm=ident, order=position, delay=delay)
    found = placement.order(StartOrder.read(scene.consul, NAME), vms)
    cells = ((each.order, each.name, f"{each.delay:.0f} s") for each in found)
    show("start-orders", [*map(asdict, found)], output, "ORDER, VM, DELAY", cells)
