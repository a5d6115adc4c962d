"""Builds and checks the requests for host updates and balancing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from bob.operations.record import Request
from bob.updates.packages import Pending


def check_updates(cluster: str, hosts: Sequence[str], debian: str = "") -> Request:
    """Look for the hosts' pending updates, or for their upgrade to a `debian` release."""
    return Request("check-updates", cluster, update(cluster, hosts, debian).params)


def update(cluster: str, hosts: Sequence[str], debian: str = "", until: int = 0) -> Request:
    """Update the hosts in this order. `until` is the end of the update window, in Unix time."""
    optional = {name: value for name, value in (("debian", debian), ("until", until)) if value}
    return Request("update", cluster, {"hosts": list(hosts), **optional})


def obstacles(hosts: Iterable[str], known: Mapping[str, Pending]) -> list[str]:
    """Return why these hosts cannot be updated, according to the last check."""
    found = (known[h].error if h in known else f"the updates of {h} are unknown" for h in hosts)
    return [each for each in found if each]


def warnings(hosts: Iterable[str], known: Mapping[str, Pending]) -> list[str]:
    """Return a warning for each host whose VMs prevent its reboot."""
    return [
        f"{host} is not rebooted while it runs {', '.join(known[host].stuck)}"
        for host in hosts
        if host in known and known[host].due and known[host].stuck
    ]


def plan_balance(cluster: str, *, by_load: bool = False) -> Request:
    """Compute the live migrations that would even out the hosts, and move nothing."""
    return Request("balance", cluster, {"plan": True, **balance(cluster, by_load=by_load).params})


def balance(
    cluster: str, moves: Sequence[Mapping[str, Any]] = (), *, by_load: bool = False
) -> Request:
    """Even out the hosts, by the `moves` of an earlier plan or else by a new one."""
    planning = {"load": True} if by_load else {}
    return Request("balance", cluster, {"moves": list(moves)} if moves else planning)
