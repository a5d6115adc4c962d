"""Whether the VMs of a failed host would fit on the others. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple


class Load(NamedTuple):
    """What a VM needs, or a host has free. Memory, in MiB, is what usually runs out."""

    memory: int
    cores: int

    def minus(self, other: Load) -> Load:
        """What is left beside the other."""
        return Load(self.memory - other.memory, self.cores - other.cores)


def place(vms: Iterable[Load], free: Mapping[str, Load]) -> list[tuple[str, Load]] | None:
    """A host for each VM, the emptiest as Nova chooses it; None when one finds none."""
    left, placed = dict(free), []
    for vm in sorted(vms, reverse=True):
        fitting = [host for host, room in left.items() if min(room.minus(vm)) >= 0]
        if not fitting:
            return None
        host = max(fitting, key=left.__getitem__)
        left[host] = left[host].minus(vm)
        placed.append((host, vm))
    return placed


def stranded(free: Mapping[str, Load], vms: Mapping[str, Sequence[Load]]) -> list[str]:
    """The hosts whose VMs would not all fit elsewhere. A cloud of one host promises no failover."""
    return [
        host
        for host in sorted(free)
        if len(free) > 1
        and place(vms.get(host, ()), {name: room for name, room in free.items() if name != host})
        is None
    ]


def stranded_after(
    new: Iterable[Load], free: Mapping[str, Load], vms: Mapping[str, Sequence[Load]]
) -> list[str]:
    """The same when these VMs have been started."""
    free, vms = dict(free), dict(vms)
    for host, vm in place(new, free) or ():
        free[host], vms[host] = free[host].minus(vm), [*vms.get(host, ()), vm]
    return stranded(free, vms)
