"""The services whose data a backup of the cluster does not hold: Ceph and the database."""

from __future__ import annotations

from bob.clients.consul import Consul
from bob.database.state import SERVICE as DATABASE
from bob.services.specs import read_spec
from bob.storage.record import RECORD

CEPH = "ceph"
NEXT_STEPS = {
    CEPH: "If all Ceph monitors are gone: bob storage recover.",
    DATABASE: "If the database is gone: bob db restore FILE --accept data-loss.",
}


def recorded(consul: Consul) -> set[str]:
    """Return the data services that the cluster should have."""
    found = {CEPH: consul.kv.get(RECORD), DATABASE: read_spec(consul, DATABASE)}
    return {name for name, record in found.items() if record}


def running(consul: Consul) -> set[str]:
    """Return the running data services. Call before a restore, which brings back stale checks."""
    serves = any(each.passing for each in consul.catalog.service(DATABASE))
    return recorded(consul) - (set() if serves else {DATABASE})
