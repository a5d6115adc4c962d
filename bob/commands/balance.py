"""`bob balance`: even out the hosts' load by live migration."""

from __future__ import annotations

import enum
from typing import Annotated

import typer

from bob import console
from bob.commands._cloud import tell, warn
from bob.commands._cluster import load_context
from bob.commands._operation import Options, operation, quietly
from bob.commands._tables import table
from bob.console import Format


class Switch(enum.StrEnum):
    """The value of an on/off option."""

    ON = "on"
    OFF = "off"


@operation()
def balance(
    plan: Annotated[bool, typer.Option("--plan", help="Only show the moves.")] = False,
    auto: Annotated[
        Switch | None, typer.Option(help="Instead, balance after updates and when a host returns.")
    ] = None,
    load: Annotated[
        bool, typer.Option("--load", help="By measured CPU load; with --auto on, every 15 minutes.")
    ] = False,
    *,
    options: Options,
) -> None:
    """Live-migrate VMs to even out the hosts, and to restore the room to lose one."""
    from bob.keys import BALANCE_KEY
    from bob.monitoring import documents
    from bob.state.cluster_records import ClusterRecords
    from bob.updates import requests, settings

    context, view = load_context(options.cluster), {"schema": "bob/balance/1"}
    if auto:
        fields = {"balance": auto is Switch.ON, "by_load": auto is Switch.ON and load}
        settings.Settings.change(
            ClusterRecords(context.management()), settings.NAME, lambda _: fields
        )
        line = f"Automatic balancing is {auto}{', also by load' * fields['by_load']}."
        console.emit({**view, "auto": auto is Switch.ON}, options.output, lambda: tell(line))
        return
    quietly(context, requests.plan_balance(context.cluster, by_load=load), "planning")
    found = documents.read(context.consul(), BALANCE_KEY)
    moves = found["moves"]

    def draw() -> None:
        fills = ((e["host"], f"{e['before']:.0%}", f"{e['after']:.0%}") for e in found["hosts"])
        console.out.print(table(("HOST", "CPU" if load else "ALLOCATED", "AFTERWARDS"), fills))
        rows = ((each["name"], each["source"], each["destination"]) for each in moves)
        console.out.print(table(("VM", "FROM", "TO"), rows) if moves else "No move would help.")

    if plan or not moves or options.output is Format.TEXT:
        console.emit(view | found, options.output, draw)
    if found["stranded"]:
        warn(f"the VMs of {' or '.join(found['stranded'])} would still not fit on the other hosts")
    if moves and not plan:
        question = f"Live-migrate {len(moves)} VMs?"
        options.submit(requests.balance(context.cluster, moves), question)
