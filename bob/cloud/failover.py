"""Whether the VMs of a failed host would fit on the others. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple


class Load(NamedTuple):
    """A VM's demand or a host's free capacity. Memory (MiB) is the usual bottleneck."""

    memory: int
    cores: int

    def minus(self, other: Load) -> Load:
        """Return the capacity left after subtracting `other`."""
        return Load(self.memory - other.memory, self.cores - other.cores)


class Demand(NamedTuple):
    """A VM's load, with the `hosts` that its host groups allow; None for all."""

    memory: int
    cores: int
    hosts: frozenset[str] | None = None


Vm = Load | Demand


def place(vms: Iterable[Vm], free: Mapping[str, Load]) -> list[tuple[str, Vm]] | None:
    """Assign each VM to the emptiest host, as Nova does; return None if one does not fit.

    VMs in host groups come last, since Nova does not save room for them.
    """
    left, placed = dict(free), []
    for vm in sorted(vms, key=lambda each: (Demand(*each).hosts is None, each[:2]), reverse=True):
        memory, cores, allowed = Demand(*vm)
        fitting = [
            host
            for host, room in left.items()
            if room.memory >= memory
            and room.cores >= cores
            and (allowed is None or host in allowed)
        ]
        if not fitting:
            return None
        host = max(fitting, key=left.__getitem__)
        left[host] = left[host].minus(Load(memory, cores))
        placed.append((host, vm))
    return placed


def stranded(free: Mapping[str, Load], vms: Mapping[str, Sequence[Vm]]) -> list[str]:
    """Return the hosts whose VMs would not all fit elsewhere. Single-host clouds are exempt."""
    return [
        host
        for host in sorted(free)
        if len(free) > 1
        and place(vms.get(host, ()), {name: room for name, room in free.items() if name != host})
        is None
    ]


def stranded_after(
    new: Iterable[Vm], free: Mapping[str, Load], vms: Mapping[str, Sequence[Vm]]
) -> list[str]:
    """Like `stranded`, but after placing the `new` VMs."""
    free, vms = dict(free), dict(vms)
    for host, vm in place(new, free) or ():
        free[host], vms[host] = free[host].minus(Load(*vm[:2])), [*vms.get(host, ()), vm]
    return stranded(free, vms)
