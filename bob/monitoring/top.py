"""The current load of hosts and VMs."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from bob.monitoring.database import Database


def load(database: Database, nodes: Iterable[str]) -> dict[str, list[dict[str, Any]]]:
    """Return the latest host and VM metrics. Nodes without recent metrics come first."""
    hosts = latest(database, "host")
    silent = sorted(set(nodes) - {row["host"] for row in hosts})
    return {"hosts": [*({"host": node} for node in silent), *hosts], "vms": latest(database, "vm")}


def latest(database: Database, measurement: str) -> list[dict[str, Any]]:
    """Return the newest point of each `host` or `vm`, busiest first."""
    found = database.rows(
        f'SELECT * FROM "{measurement}" WHERE time > now() - 90s '
        "GROUP BY * ORDER BY time DESC LIMIT 1"
    )
    # A VM that has just migrated has a series on each host.
    newest = {row[measurement]: row for row in sorted(found, key=lambda row: row.pop("time"))}
    return sorted(newest.values(), key=lambda row: -(row.get("cpu_percent") or 0))


def of_vms(database: Database) -> dict[str, tuple[float | None, float | None]]:
    """Return each running VM's CPU and memory use in percent, by its id."""
    found = database.rows(
        "SELECT last(cpu_percent) AS cpu, last(memory_percent) AS memory FROM vm "
        "WHERE time > now() - 90s GROUP BY vm"
    )
    return {row["vm"]: (row.get("cpu"), row.get("memory")) for row in found}
