"""`bob maintain`: take a node out of service for work on it, and back."""

from __future__ import annotations

import re
from typing import Annotated

import typer

from bob.commands._operation import Options, operation
from bob.errors import UsageError

UNITS = {"s": 1, "m": 60, "h": 3600}
LONGEST_HOURS = 24


@operation()
def maintain(
    node: Annotated[str, typer.Argument(help="The node.")],
    off: Annotated[
        bool, typer.Option("--off", help="End maintenance and return the node to service.")
    ] = False,
    deadline: Annotated[
        str,
        typer.Option(
            metavar="TIME", help="The drain deadline; instances left are stopped: 90s, 10m, 1h."
        ),
    ] = "10m",
    leave_vms: Annotated[
        bool,
        typer.Option("--leave-vms", help="Do not live-migrate; the VMs stay on the host."),
    ] = False,
    *,
    options: Options,
) -> None:
    """Drain a node: live-migrate its VMs and move its service instances."""
    seconds = parse_seconds(deadline)
    params = {"off": True} if off else {"deadline": seconds, "leave_vms": leave_vms}
    question = f"Return {node} to service?" if off else f"Drain {node} for maintenance?"
    options.run("maintain", node, params=params, question=question)


def parse_seconds(text: str, option: str = "--deadline") -> int:
    """Seconds of a time like "90s" or "10m". Raises `UsageError`."""
    found = re.fullmatch(r"([1-9][0-9]*)([smh])", text)
    seconds = int(found[1]) * UNITS[found[2]] if found else 0
    if not 0 < seconds <= LONGEST_HOURS * UNITS["h"]:
        raise UsageError(
            f"{option} {text!r} is not a duration of up to {LONGEST_HOURS}h",
            cure="Write it like 90s, 10m or 1h.",
        )
    return seconds
