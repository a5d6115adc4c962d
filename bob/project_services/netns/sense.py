"""Reads the groups' status, and the hosts that can run namespaces."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Generic, TypeVar

from bob.clients.consul import Consul
from bob.project_services.netns.decide import Host
from bob.services.tls.endpoint import shared_address
from bob.state.cluster_records import ClusterRecords
from bob.state.view import LEAVING, MAINTENANCE, MEMBER
from sidecars.netns.records import STATUS, Status

K = TypeVar("K", bound=Hashable)
SERVICE = "netns"
LOST_SECONDS = 30.0


class Lasting(Generic[K]):
    """Tells which conditions have held for `seconds` without a break."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._since: dict[K, float] = {}

    def __call__(self, present: Iterable[K], now: float) -> set[K]:
        self._since = {each: self._since.get(each, now) for each in present}
        return {each for each, since in self._since.items() if now - since >= self._seconds}


def status(consul: Consul) -> Status:
    """Read where each group runs."""
    return Status.parse({each.key: each.value for each in consul.kv.list(STATUS)})


def hosts(consul: Consul, silent: Lasting[str], now: float) -> dict[str, Host]:
    """Describe each node."""
    specs, reporting = ClusterRecords(consul).nodes(), consul.catalog.passing_nodes(SERVICE)
    lost = silent(specs.keys() - reporting, now)
    usable = reporting & consul.catalog.passing_nodes("compute")
    return {
        name: Host(
            spec.zone,
            reports=name in reporting,
            accepts=name in usable and spec.state == MEMBER,
            lost=name in lost,
            draining=spec.state in (MAINTENANCE, LEAVING),
            leaving=spec.state == LEAVING,
        )
        for name, spec in specs.items()
    }


def protected(consul: Consul) -> list[str]:
    """Return the addresses of the hosts, and the cluster's VIP."""
    nodes = ClusterRecords(consul).cluster().nodes
    own = (str(address) for each in nodes for address in each.addresses.values())
    return sorted({*own, shared_address(consul)} - {""})
