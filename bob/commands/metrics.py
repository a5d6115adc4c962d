"""`bob metrics`: run an InfluxQL query."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Annotated

import typer

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import TableFormat, TableOption, table
from bob.spreadsheets import print_csv


def metrics(
    query: Annotated[
        str, typer.Argument(metavar="QUERY", help="InfluxQL, like 'SHOW FIELD KEYS'.")
    ],
    database: Annotated[
        str, typer.Option(metavar="NAME", help="bob, telegraf or metering.")
    ] = "bob",
    cluster: ClusterOption = None,
    output: TableOption = TableFormat.TEXT,
) -> None:
    """Query the stored metrics."""
    from bob.monitoring.database import on_workstation
    from sidecars.runtime.influx import NANOSECONDS, rows

    results = on_workstation(load_context(cluster)).query(query, database=database)
    found = [{"measurement": s.get("name"), **row} for s in results for row in rows(s)]
    for row in found:
        if isinstance(row.get("time"), int):
            row["time"] = datetime.fromtimestamp(row["time"] / NANOSECONDS, UTC).isoformat()
    columns = list(dict.fromkeys(column for row in found for column in row))
    if output is TableFormat.JSON:
        console.print_json({"schema": "bob/metrics/1", "rows": found})
    elif not found:
        console.err.print("No data.")
    elif output is TableFormat.CSV:
        print_csv(columns, found)
    else:
        console.out.print(table(columns, (map(row.get, columns) for row in found)))
