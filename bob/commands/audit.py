"""`bob audit`: search and export the audit log."""

from __future__ import annotations

import time
from dataclasses import asdict
from typing import Annotated

import typer

from bob.commands._actions import show
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import TableFormat, TableOption
from bob.console import Format
from bob.spreadsheets import print_csv

SHOWN = 100
TimeOption = Annotated[str, typer.Option(metavar="TIME", help="Like 2d or 2026-03-01, in UTC.")]


def audit(
    words: Annotated[list[str] | None, typer.Argument(help="Words that must all match.")] = None,
    since: TimeOption = "",
    until: TimeOption = "",
    cluster: ClusterOption = None,
    output: TableOption = TableFormat.TEXT,
) -> None:
    """Show who did what, newest first: 100 events as text, or all as JSON or CSV."""
    from bob.actions import audit_search

    period = audit_search.parse_period(since, until, time.time())
    found = audit_search.search(load_context(cluster).consul(), " ".join(words or ()), period)
    if output is TableFormat.CSV:
        print_csv(audit_search.COLUMNS, map(asdict, found))
    else:
        cells = (
            (
                each.time[:16].replace("T", " "),
                each.user,
                ": ".join(filter(None, (each.title, each.error))),
            )
            for each in found[:SHOWN]
        )
        show("events", [*map(asdict, found)], Format(output), "TIME (UTC), USER, ACTION", cells)
