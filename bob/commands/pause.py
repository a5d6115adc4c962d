"""`bob pause`: suspend the robot, so that operators can work on the cluster manually."""

from __future__ import annotations

from typing import Annotated

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.console import Format, OutputOption

SCHEMA = "bob/pause/1"


def pause(
    why: Annotated[str, typer.Option(help="The reason, shown in bob status.")] = "",
    until: Annotated[
        str | None,
        typer.Option(help="Resume automatically: 30m, 14:30 (local time), '2026-01-31 14:30 UTC'."),
    ] = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Pause the robot until `bob resume`: no steps, no repairs."""
    import datetime

    from bob.durations import parse_until
    from bob.keys import PAUSE_KEY
    from bob.operations.record import requester
    from bob.state.pause import Pause

    now = datetime.datetime.now().astimezone()
    end = parse_until(until, now) if until else None
    context = load_context(cluster)
    who = requester()
    made = Pause(who=who, why=why, until=end)
    context.requests().kv.put(PAUSE_KEY, made.model_dump_json(indent=2))
    view = {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "pause": made.model_dump(mode="json"),
    }
    sentence = f"The robot of {context.cluster} is {made.sentence}."
    console.emit(view, output, lambda: console.out.print(escape(f"{sentence} Next: bob resume.")))
