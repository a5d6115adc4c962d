"""`bob usage`: hours and costs by project and VM."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any

import typer

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import TableFormat, TableOption, table
from bob.durations import timestamp
from bob.errors import UsageError
from bob.keys import METERING_KEY, PRICES_KEY
from bob.spreadsheets import print_csv

TITLES = {
    "name": "VM",
    "project": "PROJECT",
    "vms": "VMS",
    "state": "STATE",
    "core_hours": "CORE h",
    "memory_gib_hours": "MEMORY GiB h",
    "disk_gib_hours": "DISK GiB h",
    "cpu_percent": "CPU %",
    "cost_per_hour": "PER HOUR",
    "cost": "COST",
}
STALE_SECONDS = 1800


def usage(
    month: Annotated[
        str | None, typer.Option(metavar="YYYY-MM", help="In UTC. Default: this month.")
    ] = None,
    project: Annotated[str | None, typer.Option(metavar="NAME", help="Only this project.")] = None,
    prices: Annotated[
        Path | None, typer.Option(envvar="BOB_PRICES", metavar="FILE", help="A price list in YAML.")
    ] = None,
    save: Annotated[
        bool, typer.Option("--save", help="Also store the price list, for the web console.")
    ] = False,
    cluster: ClusterOption = None,
    output: TableOption = TableFormat.TEXT,
) -> None:
    """Show core, memory and disk hours by project and VM, their costs, and idle VMs."""
    from bob.metering import statement
    from bob.metering import usage as sums
    from bob.monitoring import database, documents, operator_files

    start, end = sums.month(month, time.time())
    listed = operator_files.load(prices, sums.Prices) if prices else None
    context = load_context(cluster)
    if save:
        if listed is None:
            raise UsageError("--save needs a price list", cure="Add --prices FILE.")
        context.management().kv.put(PRICES_KEY, listed.model_dump_json())
    vms = statement.vms(database.on_workstation(context), (start, end), project, listed)
    projects, currency = sums.by_project(vms), listed.currency if listed else ""
    reconciled = documents.read(context.consul(), METERING_KEY).get("reconciled")
    if vms and (reconciled or 0) < end - STALE_SECONDS:
        console.err.print("[yellow]warning:[/] not reconciled with Nova lately; see bob doctor")
    if output is TableFormat.JSON:
        console.print_json(
            {
                "schema": "bob/usage/1",
                "start": start,
                "end": end,
                "reconciled": reconciled,
                "currency": currency,
                "projects": _as_json(projects),
                "vms": _as_json(vms),
            }
        )
    elif not vms:
        console.err.print("No VM existed in this period.")
    elif output is TableFormat.CSV:
        print_csv(list(vms[0]), vms)
    else:
        costs = f", costs in {currency}" if currency else ""
        typer.echo(f"{timestamp(start)} to {timestamp(end)}{costs}")
        _draw(projects)
        _draw([vm | {"state": "idle"} if vm["idle"] else vm for vm in vms])


def _as_json(rows: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    return [{k: float(v) if isinstance(v, Decimal) else v for k, v in r.items()} for r in rows]


def _draw(rows: Sequence[Mapping[str, Any]]) -> None:
    keys = [key for key in TITLES if key in rows[0]]
    cells = ([f"{r[k]:.2f}" if k.endswith("_hours") else r[k] for k in keys] for r in rows)
    console.out.print("", table([TITLES[key] for key in keys], cells))
