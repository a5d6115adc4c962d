"""Placement of Ceph's daemons and pools. Pure functions.

Monitors run on the cluster's servers. Both need a quorum across the same failure domains, and
replacing a lost server then also replaces its monitor.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

MANAGERS = 2  # one active, one standby
COPIES = 3
PARITY = 2  # chunks of an erasure-coded pool: it outlasts as many failures as three replicas
ON_FEW_HOSTS = 2  # replicas, on different disks, until there are three hosts
RACK, HOST, OSD = "rack", "host", "osd"  # CRUSH failure domains
RULE = "bob"
HDD, SSD = "hdd", "ssd"
POOLS = {"images": 1, "volumes": 3, "vms": 4}
"""The pools, with their relative shares of the data."""
GROUPS_PER_DISK = 64  # placement group replicas, summed over all pools
FEWEST_GROUPS = 8


def managers(servers: Sequence[str], zones: Mapping[str, str]) -> tuple[str, ...]:
    """Choose two servers to run the managers, in different zones if possible."""
    first = servers[:1]
    elsewhere = [name for name in servers[1:] if zones.get(name) != zones.get(first[0])]
    return (*first, *(elsewhere or servers[1:])[: MANAGERS - 1])


def failure_domain(zones: Iterable[str]) -> str:
    """Choose the CRUSH failure domain, given the zone of each host with OSDs."""
    return RACK if len(set(zones)) >= COPIES else HOST


def rule_name(domain: str, device_class: str) -> str:
    """Return the name of a CRUSH rule, such as bob-host or bob-rack-ssd."""
    return "-".join(filter(None, (RULE, domain, device_class)))


def default_class(pool: str, hosts_by_class: Mapping[str, int]) -> str:
    """Choose the device class of a new pool, or "" if no class is on enough hosts.

    With both classes, volumes, objects and files go to HDDs. Root disks are clones of images, so
    those two pools share the SSDs, with all metadata.
    """
    order = (HDD, SSD) if pool == "volumes" or pool.endswith(".data") else (SSD, HDD)
    return next((each for each in order if hosts_by_class.get(each, 0) >= COPIES), "")


def groups(disks: int, *, small: bool = False) -> dict[str, int]:
    """Return each pool's placement group count: a power of two near its share of the total.

    Each group uses CPU even when idle, for its read lease. A small cluster therefore gets the
    minimum while every disk holds all data and there is nothing to balance.
    """
    if small and disks <= COPIES:
        return dict.fromkeys(POOLS, FEWEST_GROUPS)
    all_parts = sum(POOLS.values())
    total = max(disks, 1) * GROUPS_PER_DISK / COPIES
    return {pool: _power_of_two(total * part / all_parts) for pool, part in POOLS.items()}


def optional_groups(disks: int, width: int, *, bulk: bool, small: bool) -> int:
    """Return the placement groups of another pool, each of which is on `width` disks."""
    if small:
        return FEWEST_GROUPS // 2 if bulk else 1
    share = disks * GROUPS_PER_DISK / width / (4 if bulk else 128)
    return _power_of_two(share) if bulk or disks > FEWEST_GROUPS else FEWEST_GROUPS // 2


def _power_of_two(number: float) -> int:
    return max(FEWEST_GROUPS, 1 << max(round(number) - 1, 0).bit_length())


@dataclass(frozen=True)
class Add:
    """Start a monitor on this server."""

    node: str


@dataclass(frozen=True)
class Remove:
    """Remove this monitor from the monitor map."""

    node: str


def next_change(
    servers: Collection[str], known: Collection[str], quorum: Collection[str], up: Collection[str]
) -> Add | Remove | None:
    """Return the next change that moves the monitors onto the servers, or None if there is none.

    `known` are the monitors in the map, `quorum` those in quorum, and `up` the hosts that can run
    one. Dead surplus monitors are removed first, because they raise the required majority. Live
    ones are removed last, and only while no other monitor is down.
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
