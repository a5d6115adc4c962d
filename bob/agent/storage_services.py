"""Runs the leader's loops for tiers, shares and S3. Each is loaded only once it is in use."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from importlib import import_module

from bob import keys
from bob.clients.consul import Consul
from bob.clients.openstack import Client
from bob.daemon.parts import Works, paced
from bob.election import Elector
from bob.state.cluster_records import ClusterRecords

UNUSED_SECONDS, SECONDS = 15.0, 5.0
LOOPS = {
    "tiers": (keys.TIERS_KEY, "bob.tiers.watching", "Watcher"),
    "shares": (f"{keys.SERVICES}mds", "bob.project_services.storage_watching", "Shares"),
    "s3": (f"{keys.SERVICES}radosgw", "bob.project_services.storage_watching", "Buckets"),
}


def works(consul: Consul, elector: Elector, connect: Callable[[], Client]) -> Works:
    """Return a worker for each loop, so that one that hangs delays no other."""
    steps, clients = dict[str, Callable[[], None]](), dict[str, Client]()

    def api(name: str) -> Client:
        return clients.get(name) or clients.setdefault(name, connect())

    def step(name: str) -> float:
        key, module, kind = LOOPS[name]
        if not elector.leads or not (
            consul.kv.get(key) or consul.kv.get(keys.HEALTH_REPORTS + name)
        ):
            steps.pop(name, None)
            return UNUSED_SECONDS
        if name not in steps:
            store = ClusterRecords(consul, elector.commit)
            steps[name] = getattr(import_module(module), kind)(
                consul, store, partial(api, name)
            ).step
        try:
            steps[name]()
        except Exception:
            clients.pop(name, None)  # the admin's password may have changed
            raise
        return SECONDS

    return {name: paced(name, partial(step, name))[name] for name in LOOPS}
