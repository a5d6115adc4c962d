"""Plans live migrations off hosts whose CPUs stay busy. Pure.

It settles because a move relieves a busy host by the VM's lowest recent load, and must leave the
destination below the threshold even at the highest. A VM that has moved then stays for a cooldown.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from bob.updates.placement import SEARCHED, Layout, Move, Vm, movable

WINDOW_SECONDS, HOLD_SECONDS, COOLDOWN_SECONDS = 300, 900, 6 * 3600
# Shares of a host's CPUs. Without the gap below TARGET, noise would keep admitting small moves.
BUSY, TARGET, IDLE, LEAST_GAIN = 0.75, 0.65, 0.55, 0.01
MOST_MOVES = 10


class Usage(NamedTuple):
    """The lowest and highest mean of the hold time's windows, as shares of `cores`."""

    low: float
    high: float
    cores: int = 0


def is_uneven(hosts: Mapping[str, Usage]) -> bool:
    """Return whether one host has stayed busy while another had room."""
    return any(e.low > BUSY for e in hosts.values()) and any(e.high < IDLE for e in hosts.values())


def balance(
    layout: Layout, hosts: dict[str, Usage], vms: Mapping[str, Usage], resting: Collection[str] = ()
) -> list[Move]:
    """Plan the migrations, and apply them to `layout` and `hosts`.

    A host or VM without a usage, or in `resting`, takes no part. Failover capacity never drops.
    """
    moves: list[Move] = []
    stranded, known = {*layout.stranded()}, sorted((hosts.keys() & layout.free.keys()) - {*resting})
    idle = [host for host in known if hosts[host].high < IDLE]

    def share(vm: Vm, host: str) -> Usage:
        ratio = vm.load.cores / hosts[host].cores
        return Usage(vms[vm.id].low * ratio, vms[vm.id].high * ratio)

    def candidates(source: str) -> Iterator[tuple[Vm, str]]:
        own = (vm for vm in movable(layout, source) if vm.id in vms and vm.id not in resting)
        idlest = sorted(idle, key=lambda host: hosts[host].high)
        for vm in sorted(own, key=lambda vm: -share(vm, source).low)[: 4 * SEARCHED]:
            fitting = (h for h in idlest if hosts[h].high + share(vm, h).high <= TARGET)
            host = next((each for each in fitting if layout.accepts(each, vm)), None)
            if host and share(vm, source).low >= LEAST_GAIN:
                yield vm, host

    def relieve(source: str) -> bool:
        for vm, host in candidates(source):
            layout.move(vm, source, host)
            if stranded.issuperset(layout.stranded()):
                for each, sign in ((source, -1), (host, 1)):
                    old, part = hosts[each], share(vm, each)
                    hosts[each] = Usage(
                        old.low + sign * part.low, old.high + sign * part.high, old.cores
                    )
                moves.append(Move(vm.id, vm.name, source, host))
                return True
            layout.move(vm, host, source)
        return False

    while known and len(moves) < MOST_MOVES:
        source = max(known, key=lambda host: hosts[host].low)
        if hosts[source].low <= BUSY or not relieve(source):
            known.remove(source)
    return moves
