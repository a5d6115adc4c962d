"""The console's graphs."""

from __future__ import annotations

import enum
import re
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass
from typing import Any

from bob.errors import Temporary, UsageError
from bob.monitoring.database import CURE, Database
from bob.monitoring.settings import Settings
from sidecars.runtime.influx import (
    HOURLY,
    METRICS,
    NANOSECONDS,
    RAW,
    READER,
    Client,
    Failed,
    Series,
)

Kind = enum.StrEnum("Kind", ["host", "vm", "ceph", "services"])
Period = enum.StrEnum("Period", ["hour", "day", "month", "year"])
PERIODS = {
    Period.hour: (RAW, "1h", "1m"),
    Period.day: (RAW, "24h", "10m"),
    Period.month: (HOURLY, "30d", "4h"),
    Period.year: (HOURLY, "365d", "2d"),
}
DISK = "Disk", "B/s", {"read_bytes_per_s": "read", "write_bytes_per_s": "write"}
MACHINE = (
    ("CPU", "%", {"cpu_percent": "used"}),
    ("Memory", "%", {"memory_percent": "used"}),
    DISK,
    ("Network", "B/s", {"rx_bytes_per_s": "in", "tx_bytes_per_s": "out"}),
)
CHARTS = {
    Kind.host: MACHINE,
    Kind.vm: MACHINE,
    Kind.ceph: (
        ("Raw space", "B", {"used_bytes": "used", "size_bytes": "total"}),
        DISK,
        ("Operations", "/s", {"reads_per_s": "read", "writes_per_s": "write"}),
        ("Recovery", "B/s", {"recovery_bytes_per_s": "copied"}),
    ),
    Kind.services: (
        ("Requests", "/s", {"requests_per_s": "all"}),
        ("Server errors", "/s", {"errors_per_s": "5xx"}),
    ),
}


@dataclass(frozen=True)
class Chart:
    """A graph's data. `times` are Unix times. A series has null where nothing was measured."""

    title: str
    unit: str
    times: list[int]
    series: dict[str, list[float | None]]


class LightDatabase(Database):
    """Reads with the relays' client: influxdb-client would take a quarter of our memory."""

    def __init__(self, credentials: Settings) -> None:
        self._endpoint = credentials.balancer(READER)

    def query(
        self, text: str, params: Mapping[str, Any] | None = None, database: str = METRICS
    ) -> list[Series]:
        if params:
            raise ValueError("this client binds no parameters")
        try:
            with closing(Client(self._endpoint)) as client:
                return client.query(text, database)
        except Failed as error:
            raise Temporary(f"monitoring is unavailable: {error}", cure=CURE) from None


def charts(database: Database, kind: Kind, name: str, period: Period) -> list[Chart]:
    """Query the charts for a host name or VM id, or the mean over all if `name` is empty."""
    if not re.fullmatch(r"[A-Za-z0-9_.-]*", name):
        raise UsageError(f"{name!r} is not a host or an id")
    policy, length, step = PERIODS[period]
    fields = [field for _, _, series in CHARTS[kind] for field in series]
    means, sums = (", ".join(f"{how}({f}) AS {f}" for f in fields) for how in ("mean", "sum"))
    recent = f"time > now() - {length} GROUP BY time({step})"
    which = f"\"{kind}\" = '{name}' AND " if name else ""
    text = f'SELECT {means} FROM {policy}."{kind}" WHERE {which}{recent}'
    if kind is Kind.services:
        each = f"SELECT {means} FROM {policy}.haproxy WHERE {recent}, *"
        text = f"SELECT {sums} FROM ({each}) WHERE {recent}"
    rows = database.rows(text)
    times = [row["time"] // NANOSECONDS for row in rows]
    return [
        Chart(title, unit, times, {label: [r.get(f) for r in rows] for f, label in series.items()})
        for title, unit, series in CHARTS[kind]
    ]
