"""`bob maintain`: drain a node for maintenance, or return it to service."""

from __future__ import annotations

from typing import Annotated

import typer

from bob.commands._operation import Options, operation
from bob.durations import parse_seconds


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
    from bob.members import requests

    seconds = parse_seconds(deadline)
    if off:
        options.submit(requests.end_maintenance(node), f"Return {node} to service?")
    else:
        request = requests.maintain(node, seconds, leave_vms=leave_vms)
        options.submit(request, f"Drain {node} for maintenance?")
