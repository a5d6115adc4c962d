"""Publishes the store addresses for the relays and the credentials for the collectors."""

from __future__ import annotations

import json
from collections.abc import Callable

from bob.clients.consul import Consul, Txn, TxnResult
from bob.daemon import codec
from bob.keys import COLLECTOR_KEY, MONITORING_PROGRESS, MONITORING_STORES_KEY
from bob.monitoring.settings import STORE_PORT, Settings
from bob.state.cluster_records import ClusterRecords
from bob.state.view import SERVER
from inventory import NetworkName
from sidecars.runtime.influx import COLLECTOR


def publish(consul: Consul, commit: Callable[[Txn], TxnResult], settings: Settings | None) -> None:
    """Write the keys that have changed. If `settings` is None, the collectors stop."""
    wanted: dict[str, bytes | None] = {COLLECTOR_KEY: None}
    if settings:
        records = ClusterRecords(consul)
        servers = {name for name, spec in records.nodes().items() if spec.role == SERVER}
        stores = {
            name: f"{address}:{STORE_PORT}"
            for name, address in records.cluster().addresses(NetworkName.MGMT).items()
            if name in servers
        }
        wanted[COLLECTOR_KEY] = codec.dump(settings.balancer(COLLECTOR))
        wanted[MONITORING_STORES_KEY] = json.dumps(stores, sort_keys=True).encode()
        for key in consul.kv.keys(MONITORING_PROGRESS):
            if key.removeprefix(MONITORING_PROGRESS) not in stores:
                wanted[key] = None
    txn = consul.txn()
    for key, value in wanted.items():
        entry = consul.kv.get(key)
        if (entry.value if entry else None) != value:
            txn = txn.delete(key) if value is None else txn.set(key, value)
    if txn.operations:
        commit(txn)
