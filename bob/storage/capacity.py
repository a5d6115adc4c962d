"""How much the storage holds, now and after it has lost disks. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from typing import Protocol

from bob.storage.placement import COPIES

BACKFILL_FULL = 0.9
"""Ceph copies nothing more onto a disk that is this full."""


class Usage(Protocol):
    """An OSD that holds data."""

    @property
    def id(self) -> int:
        """Its number."""

    @property
    def node(self) -> str:
        """Its host."""

    @property
    def domain(self) -> str:
        """Its failure domain: its zone or its host."""

    @property
    def size(self) -> int:
        """In bytes."""

    @property
    def used(self) -> int:
        """In bytes."""


def usable(domains: Iterable[int]) -> float:
    """Bytes of data that fit into failure domains of these sizes, with one copy at most in each."""
    sizes = sorted(domains, reverse=True)
    return min(sum(sizes[skipped:]) / (COPIES - skipped) for skipped in range(COPIES))


def domain_sizes(disks: Iterable[Usage]) -> list[int]:
    """The bytes that each failure domain has."""
    sizes: dict[str, int] = {}
    for disk in disks:
        sizes[disk.domain] = sizes.get(disk.domain, 0) + disk.size
    return list(sizes.values())


def fill_without(disks: Sequence[Usage], lost: Collection[int]) -> float | None:
    """How full the disks get that take over the data of the `lost` ones, from 0 up.

    None when no disk can: the data then has one copy less until they are replaced.
    """
    left = [disk for disk in disks if disk.id not in lost]
    if len({disk.domain for disk in left}) < COPIES:
        return None
    room = usable(domain_sizes(left))
    return sum(disk.used for disk in disks) / COPIES / room if room else None


def worst_loss(disks: Sequence[Usage]) -> tuple[Usage, float] | None:
    """The disk whose loss fills the others most, and how full they get."""
    largest = {disk.node: disk for disk in sorted(disks, key=lambda disk: disk.size)}
    fills = [(disk, fill_without(disks, [disk.id])) for disk in largest.values()]
    known = [(disk, fill) for disk, fill in fills if fill is not None]
    return max(known, key=lambda pair: pair[1], default=None)
