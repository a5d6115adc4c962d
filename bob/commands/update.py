"""`bob update`: Debian's package updates, one host at a time."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.commands._cloud import tell, warn
from bob.commands._cluster import load_context
from bob.commands._operation import Options, operation, quietly
from bob.commands._tables import table
from bob.console import Format
from bob.durations import parse_seconds, rounded, split_zone
from bob.errors import Permanent, UsageError
from bob.keys import ACTIVE

if TYPE_CHECKING:
    from bob.updates.packages import Pending


@operation()
def update(
    hosts: Annotated[
        list[str] | None, typer.Argument(metavar="[NODE...]", help="Default: all.")
    ] = None,
    check: Annotated[bool, typer.Option("--check", help="Only show what is pending.")] = False,
    window: Annotated[
        str,
        typer.Option(
            metavar="WHEN",
            help="Instead, update weekly: 'sun 03:00' (UTC), 'sun 03:00 Asia/Tokyo' or off.",
        ),
    ] = "",
    length: Annotated[
        str, typer.Option("--for", metavar="DURATION", help="The length of the window.")
    ] = "4h",
    *,
    options: Options,
    debian: Annotated[
        str, typer.Option(metavar="VERSION", help="Upgrade the hosts to this Debian release: 13.")
    ] = "",
) -> None:
    """Install the hosts' package updates, and reboot those that need it. No VM stops."""
    from bob.updates import release, requests, sensing, settings

    if window:
        if debian:
            raise UsageError("a release upgrade cannot be scheduled", cure="Leave out --window.")
        if hosts or check:
            raise UsageError("--window is for all nodes", cure="Give no node and no --check.")
        _set_window(window, length, options)
        return
    context = load_context(options.cluster)
    names = list(dict.fromkeys(hosts or (each.name for each in context.nodes)))
    if debian:
        params = release.request(debian, names, [each.name for each in context.servers])
        names, debian = params["hosts"], params["debian"]
    quietly(context, requests.check_updates(context.cluster, names, debian), "looking for updates")
    known = sensing.pending(context.consul())
    found = {host: known[host] for host in names}
    saved = settings.Settings.read(context.consul(), settings.NAME)
    unfinished = saved.error or context.consul().kv.get(ACTIVE + settings.SCOPE)
    errors = requests.obstacles(names, known)
    acts = not (check or errors) and (unfinished or any(each.due for each in found.values()))
    if not acts or options.output is Format.TEXT:
        _show(found, options.output)
    for warning in requests.warnings(names, known):
        warn(warning)
    if errors:
        raise Permanent(console.first_of(errors), cure="Fix that, or name the other nodes.")
    if acts:
        options.submit(requests.update(context.cluster, names, debian), "Update these hosts?")
        if left := settings.Settings.read(context.consul(), settings.NAME).error:
            raise Permanent(left, cure="Remove the obstacle, then run the command again.")
        if debian:
            console.err.print(
                "Next, move Bob to the hosts' new Python: bob upgrade -f cluster.yaml"
            )


def _show(found: Mapping[str, Pending], output: Format) -> None:
    rows = [
        {"host": h, **each.model_dump(), "reboot": each.disruption} for h, each in found.items()
    ]
    cells = (
        (host, "unknown", None)
        if each.error
        else (
            host,
            "half-installed" if each.broken else len(each.packages),
            each.disruption or "no",
        )
        for host, each in found.items()
    )
    drawn = table(("HOST", "UPDATES", "REBOOT"), cells)
    console.emit(
        {"schema": "bob/update/1", "hosts": rows}, output, lambda: console.out.print(drawn)
    )


def _set_window(window: str, length: str, options: Options) -> None:
    from bob.state.cluster_records import ClusterRecords
    from bob.state.routines import WEEK, describe, parse_offset
    from bob.updates import settings

    window, zone = split_zone(window)
    start = None if window == "off" else parse_offset(window, WEEK)
    seconds = parse_seconds(length, "--for", "6d")
    records = ClusterRecords(load_context(options.cluster).management())
    settings.Settings.change(
        records, settings.NAME, lambda _: {"window": start, "zone": zone, "length": seconds}
    )
    when = None if start is None else describe(WEEK, start, zone)
    line = f"Hosts are updated {f'{when}, for {rounded(seconds)}' if when else 'only on request'}."
    view = {"schema": "bob/update-window/1", "window": when, "seconds": seconds}
    console.emit(view, options.output, lambda: tell(line))
