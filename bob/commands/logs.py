"""`bob logs`: the journals of all hosts, merged."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterable
from contextlib import closing
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.console import Format, OutputOption
from bob.durations import parse_since
from bob.errors import UsageError
from bob.waiting import sleep

if TYPE_CHECKING:
    from bob.support.journals import Entry

FOLLOW_SECONDS = 1.0


def logs(
    service: Annotated[
        str, typer.Argument(metavar="[SERVICE]", help="A service or unit, like nova or consul.")
    ] = "",
    node: Annotated[list[str] | None, typer.Option(metavar="NAME", help="Only this node.")] = None,
    since: Annotated[
        str | None, typer.Option(metavar="TIME", help="Like 10m, or a time. Default zone: UTC.")
    ] = None,
    grep: Annotated[str, typer.Option(metavar="REGEX", help="Only messages that match.")] = "",
    lines: Annotated[
        int | None,
        typer.Option(
            "--lines",
            "-n",
            min=1,
            max=100_000,
            help="How many of the newest. Default: 200, or 10000 with --since.",
        ),
    ] = None,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep printing new ones.")] = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show the logs of all hosts in time order. JSON has one document per line."""
    from bob.clients.ssh import make_fleet
    from bob.support.journals import Journals

    start = parse_since(since, time.time()) if since else 0.0
    limit, context = lines or (10_000 if since else 200), load_context(cluster)
    with closing(make_fleet(context.inventory(), context.folder)) as fleet:
        journals = Journals(fleet, node or (), service, grep, start)
        entries, errors = journals.read(limit + 1)
        if not journals.matched:
            raise next(iter(errors.values()), None) or UsageError(
                f"no host's journal has logs of {service}",
                cure=f"For a service that logs to Nomad: bob service logs {service}",
            )
        if since and not lines and len(entries) > limit:
            console.err.print(f"Showing the newest {limit} lines; --lines shows more.")
        _print(entries[-limit:], errors.values(), output)
        while follow:
            sleep(FOLLOW_SECONDS)
            entries, errors = journals.read()
            _print(entries, errors.values(), output)


def _print(entries: Iterable[Entry], errors: Iterable[Exception], output: Format) -> None:
    for entry in entries:
        view = {"schema": "bob/logs/1", **vars(entry), "time": entry.timestamp}
        sys.stdout.write(f"{json.dumps(view) if output is Format.JSON else entry}\n")
    sys.stdout.flush()
    for error in errors:
        console.err.print(f"warning: skipped {error}", markup=False)
