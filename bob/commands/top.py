"""`bob top`: the load of hosts and VMs."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Any

import typer

from bob import console, units
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._tables import table
from bob.console import Format, OutputOption
from bob.errors import Temporary
from bob.waiting import sleep

if TYPE_CHECKING:
    from rich.console import Group

REFRESH_SECONDS = 5.0
SIZES = {
    "USED": "memory_used_bytes",
    "MEMORY": "memory_bytes",
    "READ/s": "read_bytes_per_s",
    "WRITE/s": "write_bytes_per_s",
    "RX/s": "rx_bytes_per_s",
    "TX/s": "tx_bytes_per_s",
}


def top(
    once: Annotated[bool, typer.Option("--once", help="Print all rows, and exit.")] = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Show the busiest hosts and VMs, until Ctrl-C."""
    from rich.live import Live
    from rich.text import Text

    from bob.monitoring.database import on_workstation
    from bob.monitoring.top import load

    context = load_context(cluster)
    database, nodes = on_workstation(context), [node.name for node in context.nodes]
    if once or output is Format.JSON or not console.out.is_terminal:
        view = {"schema": "bob/top/1", **load(database, nodes)}
        console.emit(view, output, lambda: console.out.print(_tables(view)))
        return
    with (
        Live(console=console.out, screen=True, auto_refresh=False) as live,
        suppress(KeyboardInterrupt),
    ):
        while True:
            try:
                live.update(_tables(load(database, nodes), console.out.height // 3), refresh=True)
            except Temporary as error:
                live.update(Text(f"{error}; retrying"), refresh=True)
            sleep(REFRESH_SECONDS)


def _tables(view: Mapping[str, Any], most_hosts: int | None = None) -> Group:
    from rich.console import Group

    hosts = [(row["host"], *_cells(row)) for row in view["hosts"][:most_hosts]]
    vms = [(row["name"], row.get("project"), row["host"], *_cells(row)) for row in view["vms"]]
    return Group(
        table(("HOST", "CPU", *SIZES), hosts),
        "",
        table(("VM", "PROJECT", "HOST", "CPU", *SIZES), vms) if vms else "No VM is running.",
    )


def _cells(row: Mapping[str, Any]) -> list[str | None]:
    cpu, sizes = row.get("cpu_percent"), map(row.get, SIZES.values())
    return [
        "no data" if cpu is None else f"{cpu:.0f} %",
        *(None if each is None else units.binary(each) for each in sizes),
    ]
