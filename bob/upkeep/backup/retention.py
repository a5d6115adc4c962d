"""Keeps the current retention of backups and metrics across a restore.

The backup's retention may be shorter, and would delete data that the restore cannot bring back.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial

from bob.clients.consul import Consul, KvEntry
from bob.keys import BACKUP_ROUTINES, MONITORING_SERVICE, SERVICES
from bob.services.catalogue.render import params
from bob.services.configuration import store
from bob.state.cluster_records import ClusterRecords

PREFIXES = BACKUP_ROUTINES, params(MONITORING_SERVICE)
OF_TARGET = "keep", "keep_deleted", "policies"
OF_METRICS = "raw_days", "hourly_days", "store_size"


def settings(consul: Consul) -> dict[str, KvEntry | None]:
    """Return the retention settings by key. A parameter at its default is None."""
    found: dict[str, KvEntry | None] = {}
    for entry in consul.kv.list(BACKUP_ROUTINES):
        with suppress(ValueError, AttributeError):  # the restore repairs a damaged record
            if any(map(entry.json().get, ("keep", "policies", "copy_of"))):
                found[entry.key] = entry
    if consul.kv.get(SERVICES + MONITORING_SERVICE):
        keys = (params(MONITORING_SERVICE) + name for name in OF_METRICS)
        found |= {key: consul.kv.get(key) for key in keys}
    return found


def reapply(consul: Consul, saved: Mapping[str, str]) -> None:
    """Apply the values of `settings` to a restored Consul. "" stands for None. Idempotent."""
    metrics = {}
    for key, content in saved.items():
        if key.startswith(BACKUP_ROUTINES):
            ClusterRecords(consul).change(key, partial(_with_retention, content))
        else:
            metrics[key.removeprefix(params(MONITORING_SERVICE))] = content
    if metrics:
        _configure_metrics(consul, metrics)


def _with_retention(saved: str, restored: KvEntry | None) -> bytes | str | None:
    """Return a target's restored record with the saved retention, if the URL is the same."""
    if restored is None:
        return None
    old, present = restored.json(), json.loads(saved)
    if old.get("url") != present.get("url"):
        return restored.value
    return json.dumps(old | {name: present[name] for name in OF_TARGET if name in present})


def _configure_metrics(consul: Consul, saved: Mapping[str, str]) -> None:
    """Write a generation with the saved parameters. They are live, so no rollout follows."""
    restored = store.newest(consul, MONITORING_SERVICE)
    values = {name: value for name, value in restored.values.items() if name not in saved}
    values |= {name: value for name, value in saved.items() if value}
    if values != restored.values:
        now = datetime.now(UTC).isoformat(timespec="seconds")
        made = store.Generation(values=values, texts=restored.texts, at=now, by="bob restore")
        every = frozenset(each.number for each in store.history(consul, MONITORING_SERVICE))
        store.write(consul, lambda txn: txn.commit(), MONITORING_SERVICE, made, in_use=every)
