"""The latest value of every series in Prometheus' text format."""

from __future__ import annotations

import re
from collections import defaultdict
from typing import Any

from sidecars.runtime.influx import METRICS, SLOW, Client, identifier

TYPE = "text/plain; version=0.0.4; charset=utf-8"
FRESH = "90s"


def export(store: Client) -> str:
    """Render each field as a gauge named bob_<measurement>_<field>. Raises `Failed`."""
    statements = "".join(
        f"SELECT * FROM {identifier(row['name'])} "  # noqa: S608 - quoted
        f"WHERE time > now() - {SLOW.get(row['name'], FRESH)} "
        "GROUP BY * ORDER BY time DESC LIMIT 1;"
        for row in store.rows("SHOW MEASUREMENTS", METRICS)
    )
    gauges = defaultdict(list)
    for series in store.stream(statements, METRICS) if statements else ():
        labels = ",".join(_label(*tag) for tag in series.get("tags", {}).items() if tag[1])
        for column, value in zip(series["columns"][1:], series["values"][0][1:], strict=True):
            if type(value) in (int, float):
                name = _name(f"bob_{series['name']}_{column}")
                gauges[name].append(f"{name}{{{labels}}} {value}\n")
    return "".join(f"# TYPE {name} gauge\n{''.join(lines)}" for name, lines in gauges.items())


def _label(name: str, value: Any) -> str:
    return f"{_name(name)}={identifier(value)}"  # both formats escape the same characters


def _name(text: str) -> str:
    return re.sub(r"^\d|[^A-Za-z0-9_]", "_", text)
