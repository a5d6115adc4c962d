"""`bob usage`: hours and costs by project and VM."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Literal

import typer

from bob import console
from bob.commands._actions import act
from bob.commands._cloud import tell
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import TableFormat, TableOption, table
from bob.durations import timestamp
from bob.errors import UsageError
from bob.keys import METERING_KEY
from bob.spreadsheets import print_csv

TITLES = {
    "kind": "KIND",
    "name": "NAME",
    "project": "PROJECT",
    "department": "DEPARTMENT",
    "amount": "AMOUNT",
    "unit": "UNIT",
    "vms": "VMS",
    "state": "STATE",
    "core_hours": "CORE h",
    "memory_gib_hours": "MEMORY GiB h",
    "disk_gib_hours": "DISK GiB h",
    "cpu_percent": "CPU %",
    "cost_per_hour": "PER HOUR",
    "cost": "COST",
}


def usage(
    month: Annotated[
        str | None, typer.Option(metavar="YYYY-MM", help="In UTC. Default: this month.")
    ] = None,
    project: Annotated[
        str | None, typer.Option(metavar="NAME", help="Only this project, or DEPARTMENT/NAME.")
    ] = None,
    prices: Annotated[
        Path | None,
        typer.Option(
            envvar="BOB_PRICES",
            metavar="FILE",
            help="A price list in YAML, in place of the saved ones.",
        ),
    ] = None,
    save: Annotated[
        bool, typer.Option("--save", help="Store the price list for all bills.")
    ] = False,
    cluster: ClusterOption = None,
    output: TableOption = TableFormat.TEXT,
    start: Annotated[
        str,
        typer.Option("--from", metavar="DATE", help="With --save: its first day. Default: today."),
    ] = "",
    by: Annotated[
        Literal["vm", "resource", "kind", "project", "department"] | None,
        typer.Option(help="One table, with a row for each. Default for CSV: vm."),
    ] = None,
) -> None:
    """Show a month's usage and costs by department, project, kind and VM, and the idle VMs."""
    from bob.metering import statement
    from bob.metering import usage as sums
    from bob.metering.bill import By
    from bob.monitoring import database, documents, operator_files

    period = sums.month(month, now := time.time())
    listed = operator_files.load(prices, sums.Prices) if prices else None
    if save and listed is None:
        raise UsageError("--save needs a price list", cure="Add --prices FILE.")
    if start and not save:
        raise UsageError("--from needs --save", cure="To choose a month: --month YYYY-MM")
    if save and listed:
        act(cluster, "set-prices", start=start, **listed.model_dump())
    context = load_context(cluster)
    store = partial(database.on_workstation, context)
    if listed and not save:
        bill = statement.compute(store(), period, {0: listed})
    else:
        bill = statement.of_month(context.consul(), store, month or "", now)
    bill = bill if project is None else statement.of_project(bill, store, project)
    reconciled = documents.read(context.consul(), METERING_KEY).get("reconciled")
    if bill.vms and not bill.closed and statement.is_stale(reconciled, period[1]):
        console.err.print("[yellow]warning:[/] not reconciled with Nova lately; see bob doctor")
    if output is TableFormat.JSON:
        head = {
            "schema": "bob/usage/1",
            "start": period[0],
            "end": period[1],
            "reconciled": reconciled,
        }
        tables = {f"{each}s": _as_json(bill.rows(each)) for each in By}
        console.print_json(head | {"currency": bill.currency, "closed": bill.closed, **tables})
    elif not (rows := bill.rows(By(by or ("vm" if output is TableFormat.CSV else "project")))):
        console.err.print("No VM existed in this period.")
    elif output is TableFormat.CSV:
        print_csv(list(rows[0]), rows)
    else:
        notes = f", costs in {bill.currency}" * bool(bill.currency) + ", closed" * bill.closed
        tell(f"{timestamp(period[0])} to {timestamp(period[1])}{notes}")
        usual = [By.DEPARTMENT] * any(e.get("department") for e in rows) + [
            By.PROJECT,
            By.KIND,
            By.VM,
        ]
        for each in filter(None, map(bill.rows, [By(by)] if by else usual)):
            _draw([row | {"state": "idle"} if row.get("idle") else row for row in each])


def _as_json(rows: Sequence[Mapping[str, Any]]) -> list[dict[str, Any]]:
    return [{k: float(v) if isinstance(v, Decimal) else v for k, v in r.items()} for r in rows]


def _draw(rows: Sequence[Mapping[str, Any]]) -> None:
    keys = [key for key in TITLES if any(row.get(key, "") != "" for row in rows)]
    cells = ([f"{r[k]:.2f}" if k.endswith("_hours") else r[k] for k in keys] for r in rows)
    console.out.print("", table([TITLES[key] for key in keys], cells))
