"""A store's databases, logins and disk limit."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from bob.monitoring.settings import Settings
from sidecars.runtime import influx
from sidecars.runtime.influx import HOURLY, RAW, WRITABLE, Client, rows

DOWNSAMPLED = (influx.METRICS, influx.EXTERNAL)
EVENT_DAYS = 90


def policies(settings: Settings) -> Iterator[tuple[str, str, str, str]]:
    """Yield each retention policy's database, name, duration and shard duration."""
    for database in DOWNSAMPLED:
        yield database, RAW, f"{settings.raw_days}d", "1d"
        yield database, HOURLY, f"{settings.hourly_days}d", "1w"
    yield influx.METERING, influx.LEDGER, "INF", "52w"
    yield influx.METERING, influx.EVENTS, f"{EVENT_DAYS}d", "4w"


def ensure(store: Client, settings: Settings) -> None:
    """Create or update the databases and logins."""
    for database, name, retention, shard in policies(settings):
        terms = f"DURATION {retention} REPLICATION 1 SHARD DURATION {shard}"
        if database not in _names(store, "SHOW DATABASES"):
            store.query(f'CREATE DATABASE "{database}" WITH {terms} NAME "{name}"')
        exists = name in _names(store, f'SHOW RETENTION POLICIES ON "{database}"')
        verb = "ALTER" if exists else "CREATE"
        store.query(f'{verb} RETENTION POLICY "{name}" ON "{database}" {terms}')
    users = {row["user"] for row in store.rows("SHOW USERS")}
    for user in (influx.READER, influx.RELAY):
        verb = (
            f"SET PASSWORD FOR {user} =" if user in users else f"CREATE USER {user} WITH PASSWORD"
        )
        store.query(f"{verb} '{settings.password(user)}'")  # the catalogue allows no quotes
    store.query(";".join(f'GRANT READ ON "{each}" TO {influx.READER}' for each in WRITABLE))


def _names(store: Client, statement: str) -> set[str]:
    return {row["name"] for row in store.rows(statement)}


def accept_writes(store: Client, accept: bool) -> None:
    """Grant or revoke the relays' write access. They buffer whatever the store refuses."""
    form = 'GRANT WRITE ON "{}" TO {}' if accept else 'REVOKE WRITE ON "{}" FROM {}'
    store.query(";".join(form.format(each, influx.RELAY) for each in WRITABLE))


def field_types(store: Client, database: str, policy: str) -> dict[str, dict[str, list[str]]]:
    """Return the types by measurement and field. A field's type can differ between shards."""
    found: dict[str, dict[str, list[str]]] = {}
    for series in store.query(f'SHOW FIELD KEYS FROM "{policy}"./.*/', database):
        for row in rows(series):
            fields = found.setdefault(series["name"], {})
            fields.setdefault(row["fieldKey"], []).append(row["fieldType"])
    return found


def size_of(directory: Path) -> int:
    """Return the directory's disk usage in bytes, excluding temporary compaction files."""
    size = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                size += 0 if name.endswith(".tmp") else Path(parent, name).stat().st_blocks * 512
    return size


def drop_oldest(store: Client, before: float) -> bool:
    """Drop the oldest metrics shard that ended by `before`; return whether there was one.

    `before` is a Unix time. Raw shards go first, and metering data is never dropped.
    """
    shards = [
        (row["retention_policy"] != RAW, row["end_time"], row["id"])
        for row in store.rows("SHOW SHARDS")
        if row["database"] in DOWNSAMPLED
        and datetime.fromisoformat(row["end_time"]).timestamp() <= before
    ]
    if shards:
        store.query(f"DROP SHARD {min(shards)[2]}")
    return bool(shards)
