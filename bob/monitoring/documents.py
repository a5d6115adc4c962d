"""Small JSON objects in Consul that commands edit, and findings for `bob doctor`."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any

from bob.clients.consul import Consul
from bob.errors import Conflict, UsageError
from bob.operations.reports import report as report

ATTEMPTS = 5
NAME = r"[a-z0-9][a-z0-9_-]{0,62}"


def read(consul: Consul, key: str) -> dict[str, Any]:
    """Return the JSON object at `key`, or an empty one if the key does not exist."""
    return dict(entry.json()) if (entry := consul.kv.get(key)) else {}


def edit(consul: Consul, key: str, change: Callable[[dict[str, Any]], object]) -> None:
    """Apply `change` to the object in place, and store the result with compare-and-set."""
    for _ in range(ATTEMPTS):
        entry = consul.kv.get(key, consistent=True)
        document = entry.json() if entry else {}
        change(document)
        if consul.kv.put(key, json.dumps(document), cas=entry.modify_index if entry else 0):
            return
    raise Conflict(f"{key} keeps changing", cure="Try again.")


def remove(consul: Consul, key: str, kind: str, name: str) -> None:
    """Remove one item of the object. Raises `UsageError` if there is none."""

    def change(known: dict[str, Any]) -> None:
        if known.pop(name, None) is None:
            available = ", ".join(known) or "none"
            raise UsageError(f"there is no {kind} {name!r}", cure=f"Available: {available}.")

    edit(consul, key, change)


def check_name(name: str) -> None:
    """Raise `UsageError` for a name that cannot be part of a key."""
    if not re.fullmatch(NAME, name):
        raise UsageError(
            f"{name!r} is not a valid name", cure="Use up to 63 lowercase letters, digits, - and _."
        )
