"""Findings that the leader's loops hand to `bob doctor` and the alerts."""

from __future__ import annotations

from bob.clients.consul import Consul
from bob.keys import HEALTH_REPORTS
from healthcheck import records
from healthcheck.findings import Finding


def report(consul: Consul, name: str, *findings: Finding | None) -> None:
    """Replace the findings that `bob doctor` shows under `name`. Pass none to clear them."""
    key = HEALTH_REPORTS + name
    known = consul.kv.get(key)
    if found := tuple(filter(None, findings)):
        content = records.dump(records.Record("", True, found))
        if known is None or known.value != content:
            consul.kv.put(key, content)
    elif known:
        consul.kv.delete(key)
