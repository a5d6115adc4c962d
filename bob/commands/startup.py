"""`bob startup`: power the hosts on."""

from __future__ import annotations

from bob import console
from bob.commands._cluster import ClusterOption
from bob.commands._tables import table
from bob.console import Format, OutputOption
from bob.errors import Permanent


def startup(cluster: ClusterOption = None, output: OutputOption = Format.TEXT) -> None:
    """Power all hosts on through their BMCs. The cloud then starts automatically."""
    from bob.power.startup import power_on
    from bob.state.operator_context import Context

    with console.err.status("powering the hosts on"):
        faults = power_on(Context.load(cluster).inventory().nodes)
    rows = [{"host": host, "on": not fault, "error": fault} for host, fault in faults.items()]
    drawn = table(("HOST", "POWER"), ((host, fault or "on") for host, fault in faults.items()))
    console.emit(
        {"schema": "bob/startup/1", "hosts": rows}, output, lambda: console.out.print(drawn)
    )
    if off := [host for host, fault in faults.items() if fault]:
        raise Permanent(f"cannot power on {', '.join(off)}", cure="Use their power buttons.")
    console.err.print("Follow the start with: bob status")
