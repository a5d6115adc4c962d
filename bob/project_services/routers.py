"""The leader's check that each router with an external gateway is active on a host."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from http import HTTPStatus

from bob.clients.consul import Consul
from bob.clients.openstack import NETWORK, Client, Json
from bob.operations.reports import report
from healthcheck.findings import Finding, Level

AT_ONCE = 20  # each router takes a request, so larger clouds are checked in turns
MISSES = 3  # Neutron learns of a failover late, and of an agent's restart
LISTED = 5


def is_active(api: Client, router: str) -> bool:
    """Return whether a live agent routes for a router. A deleted router counts as active."""
    path = f"/routers/{router}/l3-agents"
    found = api.ask(NETWORK, "GET", path, accept=(HTTPStatus.NOT_FOUND,))
    # A router without VRRP has no state.
    return not found or any(
        each["alive"] and each.get("ha_state") in ("active", None) for each in found["agents"]
    )


def queued(misses: Mapping[str, int], routers: Collection[str]) -> dict[str, int]:
    """Return the misses of the existing routers, with new routers first. Pure."""
    known = {ident: count for ident, count in misses.items() if ident in routers}
    return {ident: 0 for ident in routers if ident not in known} | known


def due(misses: Mapping[str, int]) -> list[str]:
    """Choose the routers to check: the first suspects, and the first of the others. Pure."""
    suspects = [ident for ident, count in misses.items() if count]
    others = [ident for ident, count in misses.items() if not count]
    return suspects[:AT_ONCE] + others[:AT_ONCE]


def counted(misses: Mapping[str, int], active: Mapping[str, bool]) -> dict[str, int]:
    """Count a round's results, and move its routers to the end of the queue. Pure."""
    waiting = {ident: count for ident, count in misses.items() if ident not in active}
    return waiting | {ident: 0 if up else misses[ident] + 1 for ident, up in active.items()}


def finding(down: Sequence[Json]) -> Finding | None:
    """Name the routers that are down, if any. Pure."""
    if not down:
        return None
    names = [f"{each['name'][:64]!r} ({each['id']})" for each in down[:LISTED]]
    listed = ", ".join(names) + " and others" * (len(down) > LISTED)
    return Finding(
        Level.WARNING,
        "routers",
        f"these are active on no host, so their floating IPs are down: {listed}",
        "On one server after another: systemctl restart bob-vm-router",
    )


class Watcher:
    """Reports the routers that are inactive in `MISSES` checks in a row."""

    def __init__(self, consul: Consul, name: str, connect: Callable[[], Client]) -> None:
        self._consul, self._name, self._connect = consul, name, connect
        self._api: Client | None = None
        self._misses: dict[str, int] = {}  # the router that was checked longest ago is first
        self._rounds = 0

    def step(self) -> None:
        """Check the routers whose turn it is. On a `BobError`, the last report stays."""
        api, self._api = self._api or self._connect(), None  # after an error, log in again
        routers = {
            each["id"]: each
            for each in api.listed(NETWORK, "/routers", "routers")
            if each["admin_state_up"] and each["external_gateway_info"]
        }
        queue = queued(self._misses, routers)
        active = {ident: is_active(api, ident) for ident in due(queue)}
        misses = self._misses = counted(queue, active)
        self._api, self._rounds = api, self._rounds + 1
        # A new leader keeps its predecessor's finding until it could have confirmed it.
        if self._rounds >= MISSES or not any(misses.values()):
            down = [routers[ident] for ident in sorted(misses) if misses[ident] >= MISSES]
            report(self._consul, self._name, finding(down))
