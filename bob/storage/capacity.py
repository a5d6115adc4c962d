"""Ceph's usable capacity, now and after disk failures. Pure functions."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Protocol

from bob.storage.placement import COPIES

BACKFILL_FULL = 0.9
"""Ceph stops backfilling onto an OSD at this utilization."""


class Usage(Protocol):
    """The location and utilization of an OSD that holds data."""

    @property
    def id(self) -> int:
        """The OSD id."""

    @property
    def node(self) -> str:
        """The name of the OSD's host."""

    @property
    def domain(self) -> str:
        """The failure domain: a zone or a host."""

    @property
    def size(self) -> int:
        """The capacity in bytes."""

    @property
    def used(self) -> int:
        """The used space in bytes."""


def usable(domains: Iterable[int]) -> float:
    """Return the usable bytes in failure domains of these sizes, at most one replica in each."""
    sizes = sorted(domains, reverse=True)
    return min(sum(sizes[skipped:]) / (COPIES - skipped) for skipped in range(COPIES))


def domain_sizes(disks: Iterable[Usage]) -> list[int]:
    """Return the raw capacity of each failure domain in bytes."""
    sizes: dict[str, int] = {}
    for disk in disks:
        sizes[disk.domain] = sizes.get(disk.domain, 0) + disk.size
    return list(sizes.values())


def fill_without(disks: Sequence[Usage], lost: Collection[int]) -> float | None:
    """Return the utilization of the other OSDs after recovering the `lost` ones; may exceed 1.

    Returns None if no OSD can take over the data, which then lacks a replica until the lost ones
    are replaced.
    """
    left = [disk for disk in disks if disk.id not in lost]
    if len({disk.domain for disk in left}) < COPIES:
        return None
    room = usable(domain_sizes(left))
    return sum(disk.used for disk in disks) / COPIES / room if room else None


def worst_loss(disks: Sequence[Usage]) -> tuple[Usage, float] | None:
    """Return the OSD whose loss would fill the others most, and their resulting utilization."""
    largest = {disk.node: disk for disk in sorted(disks, key=lambda disk: disk.size)}
    fills = [(disk, fill_without(disks, [disk.id])) for disk in largest.values()]
    known = [(disk, fill) for disk, fill in fills if fill is not None]
    return max(known, key=lambda pair: pair[1], default=None)
