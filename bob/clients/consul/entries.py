"""An entry of Consul's KV store, and its parsers."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class KvEntry:
    """A key and its value. Pass `modify_index` as `cas`; `session` is "" if unlocked.

    `lock_index` counts the lock's holders so far. It increases when a different session acquires
    the lock, but not on reacquisition or release. Deleting the key, or writing it without
    `acquire`, resets the count (measured on Consul 1.22).
    """

    key: str
    value: bytes
    flags: int
    create_index: int
    modify_index: int
    lock_index: int
    session: str

    def json(self) -> Any:
        """Parse the value as JSON. Raises `ValueError` if it is invalid."""
        return json.loads(self.value)


def parse_entry(body: Mapping[str, Any]) -> KvEntry:
    """Parse an entry from a transaction result, where the value is base64 or null."""
    return entry_of({**body, "Value": base64.b64decode(body["Value"] or "")})


def entry_of(body: Mapping[str, Any]) -> KvEntry:
    """Parse an entry from py-consul, which returns None for an empty value."""
    return KvEntry(
        key=body["Key"],
        value=body["Value"] or b"",
        flags=body["Flags"],
        create_index=body["CreateIndex"],
        modify_index=body["ModifyIndex"],
        lock_index=body["LockIndex"],
        session=body.get("Session", ""),
    )
