"""Downsamples metrics to hourly means under the same names.

InfluxDB's continuous queries are not used because they would skip the hours of an outage.
"""

from __future__ import annotations

from pathlib import Path

from bob import logs
from bob.monitoring.store.decide import LATE_SECONDS
from bob.monitoring.store.schema import DOWNSAMPLED, field_types
from sidecars.runtime.files import write_durably
from sidecars.runtime.influx import HOURLY, RAW, Client, Failed, identifier

HOUR = 3600
TIMEOUT = 660.0  # longer than InfluxDB's own query timeout
FILE = "downsampled"


def _done_until(data: Path) -> int | None:
    """Return the Unix time up to which the store in this directory is downsampled."""
    try:
        return int((data / FILE).read_text())
    except (FileNotFoundError, ValueError):
        return None


def advance(store: Client, data: Path, raw_days: int, now: float) -> bool:
    """Downsample the next hour of a complete store. Return False if none is due.

    A new store recomputes the last day, since its full copy may have missed those hourly means.
    """
    last = int(now - LATE_SECONDS) // HOUR * HOUR
    start = max(_done_until(data) or last - 24 * HOUR, last - (raw_days * 24 - 2) * HOUR)
    if start >= last:
        return False
    for database in DOWNSAMPLED:
        for measurement, fields in field_types(store, database, RAW).items():
            if numeric := [
                name for name, types in fields.items() if {"float", "integer"} & {*types}
            ]:
                _compute(store, database, measurement, numeric, start)
    write_durably(data / FILE, str(start + HOUR))
    return True


def _compute(store: Client, database: str, measurement: str, fields: list[str], start: int) -> None:
    name = identifier(measurement)
    means = ", ".join(f"mean({each}) AS {each}" for each in map(identifier, fields))
    try:
        store.query(
            f"SELECT {means} INTO {HOURLY}.{name} FROM {RAW}.{name} WHERE time >= {start}s "
            f"AND time < {start + HOUR}s GROUP BY time(1h), * fill(none)",
            database,
        )
    except Failed as error:
        if error.status != 400:
            raise
        logs.get().warning("not downsampled", measurement=measurement, error=str(error))
