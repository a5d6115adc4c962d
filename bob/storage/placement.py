"""Which host gets which daemon, and where the pools lie. Pure.

Monitors are where the cluster's servers are: both are majorities over the same failure domains, and
a server that is lost gets a successor, so its monitor does, too.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

MANAGERS = 2  # one works, the other one waits
COPIES = 3
ON_FEW_HOSTS = 2  # replicas, on different disks, until there are three hosts
RACK, HOST, OSD = "rack", "host", "osd"  # Ceph's words for what may fail as a whole
RULE = "bob"
HDD, SSD = "hdd", "ssd"
POOLS = {"images": 1, "volumes": 3, "vms": 4}
"""Pools, and their parts of the data."""
GROUPS_PER_DISK = 64  # copies of placement groups, all pools together
FEWEST_GROUPS = 8


def managers(servers: Sequence[str], zones: Mapping[str, str]) -> tuple[str, ...]:
    """Two servers, in two zones if there are."""
    first = servers[:1]
    elsewhere = [name for name in servers[1:] if zones.get(name) != zones.get(first[0])]
    return (*first, *(elsewhere or servers[1:])[: MANAGERS - 1])


def failure_domain(zones: Iterable[str]) -> str:
    """What two copies never share; `zones` has that of each host with disks."""
    return RACK if len(set(zones)) >= COPIES else HOST


def rule_name(domain: str, device_class: str) -> str:
    """The name of a CRUSH rule: bob-host, bob-rack-ssd."""
    return "-".join(filter(None, (RULE, domain, device_class)))


def default_class(pool: str, hosts_by_class: Mapping[str, int]) -> str:
    """The device class of a new pool; "" when no class is on enough hosts.

    With both, volumes go to HDDs. Root disks are clones of images, so the two share the SSDs.
    """
    order = (HDD, SSD) if pool == "volumes" else (SSD, HDD)
    return next((each for each in order if hosts_by_class.get(each, 0) >= COPIES), "")


def groups(disks: int, *, small: bool = False) -> dict[str, int]:
    """Placement groups of each pool: a power of two, near its part of what the disks bear.

    Each group costs idle CPU for its read lease. So a small cluster has the minimum while every
    disk holds all data, and there is nothing to balance.
    """
    if small and disks <= COPIES:
        return dict.fromkeys(POOLS, FEWEST_GROUPS)
    all_parts = sum(POOLS.values())
    total = max(disks, 1) * GROUPS_PER_DISK / COPIES
    return {pool: _power_of_two(total * part / all_parts) for pool, part in POOLS.items()}


def _power_of_two(number: float) -> int:
    return max(FEWEST_GROUPS, 1 << max(round(number) - 1, 0).bit_length())


@dataclass(frozen=True)
class Add:
    """Start a monitor on this server."""

    node: str


@dataclass(frozen=True)
class Remove:
    """Have the others forget this monitor."""

    node: str


def next_change(
    servers: Collection[str], known: Collection[str], quorum: Collection[str], up: Collection[str]
) -> Add | Remove | None:
    """How the monitors follow the servers, one at a time; None: they do, as far as possible.

    `known` are those that count for the majority, `quorum` those that agree now, `up` the hosts
    that can get one. What is dead leaves first, since each more raises the majority. What lives
    leaves last, and only while no other one is down.
    """
    surplus = sorted(set(known) - set(servers))
    if dead := [name for name in surplus if name not in quorum]:
        return Remove(dead[0])
    missing = [name for name in servers if name not in known and name in up]
    if missing:
        return Add(missing[0])
    if surplus and set(known) <= set(quorum):
        return Remove(surplus[0])
    return None
