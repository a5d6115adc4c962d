"""Tells OpenStack's policies which projects need approval, or have used up their budget."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from typing import Any

from bob.clients.consul import Consul, Txn
from bob.errors import Conflict
from bob.keys import RESTRICTIONS

BUDGET, CLOUD, ATTEMPTS = "budget", "cloud", 5
CHECKS = {"project": "project_id", "department": "project_domain_id"}


def publish(txn: Txn, kind: str, scopes: Iterable[str]) -> None:
    """Add the policy rule for these scopes to `txn`: "cloud", "department/ID" or "project/ID"."""
    checks = []
    for scope in sorted(scopes):
        place, _, ident = scope.partition("/")
        if not re.fullmatch(r"[\w-]*", ident):
            raise ValueError(f"{ident!r} is not an id")
        checks.append("@" if scope == CLOUD else f"{CHECKS[place]}:{ident}")
    txn.set(RESTRICTIONS + kind, " or ".join(checks) or "!")


def edit(consul: Consul, key: str, change: Callable[[dict[str, Any], Txn], object]) -> None:
    """Edit a JSON object, and store it atomically with what `change` adds to the `Txn`."""
    for _ in range(ATTEMPTS):
        entry, txn = consul.kv.get(key, consistent=True), consul.txn()
        change(document := entry.json() if entry else {}, txn)
        if txn.cas(key, json.dumps(document), entry.modify_index if entry else 0).commit().ok:
            return
    raise Conflict(f"{key} keeps changing", cure="Try again.")
