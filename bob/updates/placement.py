"""Decides which VMs can leave a host, and which live migrations balance the hosts. Pure.

Load means Nova's allocations rather than the guests' current usage. Allocations determine whether a
host's VMs fit elsewhere, and are stable enough not to move VMs back and forth.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import reduce
from typing import NamedTuple

from bob.cloud import failover
from bob.cloud.failover import Demand, Load

TOLERANCE = 0.05  # of a host's capacity: a smaller difference is not worth a live migration
MOST_MOVES = 50
SEARCHED = 8  # hosts at each end of the ranking


@dataclass(frozen=True)
class Vm:
    """A VM to place. `obstacle` is why it cannot live-migrate; `apart` its anti-affinity group.

    `together` is its affinity group, and `allowed` has the hosts of its host groups, if any.
    """

    id: str
    name: str
    host: str
    load: Load
    running: bool = True
    obstacle: str = ""
    apart: str = ""
    pinned: bool = False
    together: str = ""
    allowed: frozenset[str] | None = None

    def may_run_on(self, host: str) -> bool:
        """Return whether its host groups allow the host."""
        return self.allowed is None or host in self.allowed


class Move(NamedTuple):
    """One live migration."""

    id: str
    name: str
    source: str
    destination: str


class Layout:
    """A mutable model of the VMs' placement. `capacities` covers the hosts that accept VMs."""

    def __init__(self, capacities: Mapping[str, Load], vms: Iterable[Vm]) -> None:
        self.capacities, self.free = capacities, dict(capacities)
        self.vms: dict[str, list[Vm]] = {host: [] for host in capacities}
        for vm in vms:
            self.vms.setdefault(vm.host, []).append(vm)
            if vm.host in self.free:
                self.free[vm.host] = self.free[vm.host].minus(vm.load)

    def fill(self, host: str, more: Load | None = None) -> float:
        """Return the host's allocated share of memory or cores, whichever is larger."""
        free = self.free[host].minus(more) if more else self.free[host]
        pairs = zip(free, self.capacities[host], strict=True)
        return max(1 - left / max(total, 1) for left, total in pairs)

    def accepts(self, host: str, vm: Vm) -> bool:
        """Whether Nova would allow the VM to migrate to this host."""
        rival = vm.apart and any(each.apart == vm.apart for each in self.vms[host])
        fits = min(self.free[host].minus(vm.load)) >= 0
        return host != vm.host and not rival and fits and vm.may_run_on(host)

    def move(self, vm: Vm, source: str, destination: str) -> None:
        """Move a VM within the model. `vm.host` still names its original host."""
        self.vms[source].remove(vm)
        self.vms[destination].append(vm)
        for host, load in ((source, Load(0, 0).minus(vm.load)), (destination, vm.load)):
            if host in self.free:
                self.free[host] = self.free[host].minus(load)

    def stranded(self) -> list[str]:
        """List the hosts whose VMs would not all fit elsewhere."""
        loads = {
            host: [Demand(*vm.load, vm.allowed) for vm in vms] for host, vms in self.vms.items()
        }
        return failover.stranded(self.free, loads)


def stuck(layout: Layout, host: str) -> list[str]:
    """List the running VMs that cannot leave a host, each with the reason."""
    found, moved = [], []
    running = (vm for vm in layout.vms.get(host, ()) if vm.running)
    for vm in sorted(running, key=lambda each: each.load, reverse=True):
        places = [each for each in layout.free if layout.accepts(each, vm)]
        if vm.obstacle or not places:
            found.append(f"{vm.name} ({vm.obstacle or 'no other host can take it'})")
        else:
            moved.append((vm, max(places, key=layout.free.__getitem__)))
            layout.move(vm, host, moved[-1][1])
    for vm, place in moved:
        layout.move(vm, place, host)
    return found


def regroup(layout: Layout) -> list[Move]:
    """Plan the migrations that restore host and affinity groups, and apply them to `layout`."""
    units, moves = defaultdict(list), list[Move]()
    for vm in (vm for host in layout.free for vm in layout.vms[host] if vm.running):
        units[vm.together or vm.id].append(vm)
    for unit in units.values():
        if len(moves) >= MOST_MOVES:
            break
        if all(vm.host == unit[0].host and vm.may_run_on(vm.host) for vm in unit):
            continue
        members = Counter(vm.host for vm in unit)
        for host in sorted(layout.free, key=lambda each: (-members[each], layout.fill(each))):
            coming = [vm for vm in unit if vm.host != host]
            left = reduce(Load.minus, (vm.load for vm in coming), layout.free[host])
            free = all(layout.accepts(host, vm) and not (vm.obstacle or vm.pinned) for vm in coming)
            if free and min(left) >= 0 and all(vm.may_run_on(host) for vm in unit):
                for vm in coming:
                    layout.move(vm, vm.host, host)
                    moves.append(Move(vm.id, vm.name, vm.host, host))
                break
    return moves


def balance(layout: Layout) -> list[Move]:
    """Plan the migrations that balance the hosts, and apply them to `layout`.

    No VM moves twice, and failover capacity takes priority over an even load.
    """
    moves = regroup(layout)
    stranded = len(layout.stranded())
    while len(moves) < MOST_MOVES:
        for steps, evens in _candidates(layout, makes_room=stranded > 0):
            for vm, host in steps:
                layout.move(vm, vm.host, host)
            if (after := len(layout.stranded())) < stranded + evens:
                moves += [Move(vm.id, vm.name, vm.host, host) for vm, host in steps]
                stranded = after
                break
            for vm, host in steps:
                layout.move(vm, host, vm.host)
        else:
            break
    return moves


def _candidates(layout: Layout, *, makes_room: bool) -> Iterator[tuple[list[tuple[Vm, str]], bool]]:
    """Yield candidate move sequences, best first, each with whether it evens the load."""
    ranked = sorted(layout.free, key=layout.fill)
    sources = [host for host in ranked if movable(layout, host)]
    gains = [
        (layout.fill(source) - _higher(layout, vm, host), vm, host)
        for source in sources[-SEARCHED:]
        for host in ranked[:SEARCHED]
        if layout.fill(source) - layout.fill(host) > TOLERANCE
        for vm in movable(layout, source)
        if layout.accepts(host, vm)
    ]
    gains = [each for each in gains if each[0] > 1e-9]
    gains.sort(key=lambda each: (layout.fill(each[2]), -layout.fill(each[1].host), -each[0]))
    yield from (([(vm, host)], True) for _, vm, host in gains[: 4 * SEARCHED])
    # A large VM needs its failover capacity on a single host, so try emptying one.
    for source in sources[:SEARCHED] if makes_room else ():
        steps = []
        for vm in movable(layout, source)[:SEARCHED]:
            if places := [host for host in ranked if layout.accepts(host, vm)]:
                layout.move(vm, source, places[-1])
                steps.append((vm, places[-1]))
        for vm, host in steps:
            layout.move(vm, host, source)
        yield from ((steps[: number + 1], False) for number in range(len(steps)))


def movable(layout: Layout, host: str) -> list[Vm]:
    """List the host's VMs that balancing may move, largest first."""
    own = (vm for vm in layout.vms[host] if vm.host == host and vm.running)
    free = (vm for vm in own if not (vm.obstacle or vm.pinned or vm.together))
    return sorted(free, key=lambda vm: (vm.load, vm.id), reverse=True)


def _higher(layout: Layout, vm: Vm, host: str) -> float:
    """Return the utilisation of the fuller of the two hosts after the move."""
    return max(layout.fill(host, vm.load), layout.fill(vm.host, Load(0, 0).minus(vm.load)))
