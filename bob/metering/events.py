"""Notifications as events in Ceilometer's format, stored until an endpoint has accepted them."""

from __future__ import annotations

import json
import zlib
from collections.abc import Mapping
from datetime import datetime
from typing import Any

from bob.metering.ledger import unix
from bob.monitoring import webhooks
from bob.monitoring.database import Database
from sidecars.runtime.influx import EVENTS, METERING, NANOSECONDS, line

TEXT, INTEGER, DATETIME = 1, 2, 4
# A notification also carries the user's token, so only these fields are passed on.
TRAITS = {
    TEXT: (
        "instance_id",
        "display_name",
        "tenant_id",
        "user_id",
        "host",
        "instance_type",
        "instance_flavor_id",
        "state",
        "availability_zone",
    ),
    INTEGER: ("vcpus", "memory_mb", "disk_gb", "root_gb", "ephemeral_gb"),
    DATETIME: ("created_at", "launched_at", "deleted_at"),
}
BATCH = 200


def unwrap(body: bytes | str) -> dict[str, Any]:
    """Extract a notification from its oslo.messaging envelope."""
    outer = json.loads(body)
    return dict(json.loads(outer["oslo.message"]) if "oslo.message" in outer else outer)


def event_of(notification: Mapping[str, Any]) -> dict[str, Any]:
    """Convert a notification to a Ceilometer event, whose traits are [name, type, value]."""
    payload = notification["payload"]
    found = [(name, kind, payload.get(name)) for kind, names in TRAITS.items() for name in names]
    found += [
        ("service", TEXT, notification["publisher_id"].partition(".")[0]),
        ("request_id", TEXT, notification.get("_context_request_id")),
        ("project_id", TEXT, payload.get("tenant_id")),
        ("resource_id", TEXT, payload.get("instance_id")),
    ]
    return {
        "message_id": notification["message_id"],
        "event_type": notification["event_type"],
        "generated": _iso(notification["timestamp"]),
        "traits": [
            [name, kind, _iso(value) if kind == DATETIME else value]
            for name, kind, value in found
            if value not in (None, "")
        ],
        "raw": {},
    }


def _iso(text: str) -> str:
    return datetime.fromisoformat(text).replace(tzinfo=None).isoformat()


def line_of(event: Mapping[str, Any], *, pending: bool) -> str:
    """Encode an event in line protocol.

    A hash of its id fills the timestamp's nanoseconds, so that a duplicate overwrites the point but
    a different event does not.
    """
    microseconds = datetime.fromisoformat(event["generated"]).microsecond
    time = unix(event["generated"]) * NANOSECONDS + microseconds * 1000
    time += zlib.crc32(event["message_id"].encode()) % 1000
    fields: dict[str, str | bool] = {"json": json.dumps(event), "pending": pending}
    return line("event", {"type": event["event_type"]}, fields, time)


def publish(database: Database, url: str) -> bool:
    """POST the oldest pending events; False if there are none. Raises `Temporary`."""
    query = f"SELECT json FROM {EVENTS}.event WHERE pending = true LIMIT {BATCH}"
    found = [json.loads(row["json"]) for row in database.rows(query, database=METERING)]
    if found:
        webhooks.call(url, found)
        database.write((line_of(each, pending=False) for each in found), METERING, EVENTS)
    return bool(found)
