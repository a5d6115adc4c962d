"""The state of the stores and relays, from Consul alone."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from bob.clients.consul import Consul
from bob.keys import MONITORING_STORES_KEY
from bob.monitoring import documents
from bob.monitoring.database import CURE
from bob.monitoring.settings import SERVICE
from bob.provision.agents import STORE_SERVICE
from bob.services.specs import read_spec
from bob.state.status.snapshot import lost_nodes
from bob.waiting import wait_for

READY_SECONDS = 300.0


def stores(consul: Consul) -> list[dict[str, Any]]:
    """Return the `node`, `healthy` and `state` of each store."""
    return _states(consul, STORE_SERVICE, documents.read(consul, MONITORING_STORES_KEY), "complete")


def relays(consul: Consul) -> list[dict[str, Any]]:
    """Return the `node`, `healthy` and `state` of each relay."""
    spec = read_spec(consul, SERVICE)
    return _states(consul, SERVICE, spec.nodes if spec else (), "accepting writes")


def _states(consul: Consul, service: str, nodes: Iterable[str], good: str) -> list[dict[str, Any]]:
    states = dict.fromkeys(sorted(nodes), "not running")
    # After a power cut, a node can still have the registration of its previous instance.
    for each in sorted(consul.catalog.service(service), key=lambda each: each.passing):
        failing = (check.output.strip() or "starting" for check in each.checks if not check.passing)
        if each.node in states:
            states[each.node] = "host is down" if lost_nodes(each.checks) else next(failing, good)
    return [{"node": n, "healthy": state == good, "state": state} for n, state in states.items()]


def await_stores(consul: Consul) -> None:
    """Wait until the stores on all live servers are complete. Raises `DeadlinePassed`."""

    def ready() -> bool:
        down, found = lost_nodes(consul.catalog.checks()), stores(consul)
        return bool(found) and all(each["healthy"] or each["node"] in down for each in found)

    wait_for(ready, what="the monitoring stores", deadline=READY_SECONDS, interval=1.0, cure=CURE)
