"""Ceph: which clients it refuses, which of its OSDs know of that, and who can write to which disk.

Every compute host has one of its OSDs. One that gets no news goes on by the old list, until the
monitors take it for down: then what it was told is never written.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from computeha.ceph.blocklist import Answer, noted
from computeha.fencing import LASTING_SECONDS, Blocklist, Shutout

if TYPE_CHECKING:
    from tests.sim.computeha.ha_world import World

GRACE_SECONDS = 6.0
NEWS_SECONDS = 0.2  # until the OSDs have a new map
NEVER = float("inf")


class CephTruth:
    """`elsewhere` are VMs with a disk on other storage. `mons`: they have a majority. `obeys`: they
    also change their list."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.mons = self.obeys = True
        self.entries: dict[str, tuple[float, float]] = {}  # since when, and until when
        self.behind: dict[str, float] = {}  # OSDs that hear clients, and no monitor
        self.marked: dict[str, float] = {}  # when an OSD was last marked down
        self.elsewhere: set[str] = set()
        self.both: set[str] = set()  # those of them that also have a disk on Ceph
        self.address = {host: f"10.0.0.{number}" for number, host in enumerate(world.hosts, 1)}
        self.used = {host: {address} for host, address in self.address.items()}
        self.clients: dict[tuple[str, str], str] = {}

    def writes(self, vm: str, host: str) -> bool:
        """Whether what a VM writes there may reach its disk, now or when a network is back."""
        address = self.clients[vm, host]
        if vm in self.elsewhere or address not in self.entries:
            return True
        return any(
            self.is_up(osd) and self._world.machines[osd].on and not self.refuses(osd, address)
            for osd in self._world.hosts
        )

    def refuses(self, osd: str, address: str) -> bool:
        since, until = self.entries.get(address, (NEVER, NEVER))
        now = self._world.turns.now
        return since + NEWS_SECONDS <= min(now, self._deaf_since(osd)) and now < until

    def is_up(self, osd: str) -> bool:
        """For the monitors."""
        silent = self._world.gossip["storage"].silent_since.get(osd, NEVER)
        marked = silent <= self.marked.get(osd, -NEVER)  # one that hears of it comes up again
        return not marked and self._world.turns.now - silent < GRACE_SECONDS

    def ask(self, server: str, wish: Shutout) -> Answer | None:
        """What a server is answered; None for nothing. Commands may be carried out all the same."""
        world, now = self._world, self._world.turns.now
        there, back = world.wires["storage"].way(server)
        if not self.mons or not there:
            return None
        if world.lossy and world.chance.random() < world.lossy:
            there, back = world.chance.choice(((True, False), (False, False)))
        if not there:
            return None
        if not self.obeys:
            return Answer(frozenset(self.entries))
        self.marked |= {osd: now for osd in world.hosts if self.address[osd] in wish.down}
        for address in wish.block:
            if address not in self.entries:
                world.tell(f"{server}: Ceph refuses {address}")
            since = self.entries.get(address, (now, 0.0))[0]
            self.entries[address] = since, now + LASTING_SECONDS
        for address in wish.free:
            self.end(address)
        if not back:
            return None
        everywhere = all(
            self.refuses(osd, address) and self._reaches(server, osd)
            for osd in world.hosts
            for address in wish.block
            if self.is_up(osd)
        )
        return Answer(frozenset(self.entries), frozenset(wish.block), everywhere)

    def move(self, host: str, address: str) -> None:
        """A host has another address from now on; its VMs go on with theirs."""
        self.address[host] = address
        self.used[host].add(address)

    def end(self, address: str) -> None:
        """An entry is over."""
        if self.entries.pop(address, None):
            self._world.tell(f"Ceph takes {address} again")
            self._world.judge_copies()

    def _deaf_since(self, osd: str) -> float:
        silent = self._world.gossip["storage"].silent_since.get(osd, NEVER)
        return min(silent, self.behind.get(osd, NEVER))

    def _reaches(self, one: str, osd: str) -> bool:
        if not self._world.machines[osd].on:
            return False
        return one == osd or self._world.wires["storage"].meets(one, osd)


class CephClient:
    """Ceph as one leader has it."""

    def __init__(self, world: World, server: str, ceph: CephTruth) -> None:
        self._world = world
        self._server = server
        self._ceph = ceph
        self._known = Blocklist()
        self._busy = False

    def want(self, host: str, shutout: Shutout) -> None:
        if self._busy:
            return
        self._busy, asked = True, self._world.turns.now
        # Its monitors write a change down first, and then the placement groups are asked.
        self._later(0.3, lambda: self._told(shutout, asked))

    def blocklist(self) -> Blocklist:
        return self._known

    def _told(self, wish: Shutout, asked: float) -> None:
        self._ceph.ask(self._server, wish)
        self._later(0.5, lambda: self._answered(wish, asked))

    def _answered(self, wish: Shutout, asked: float) -> None:
        self._busy = False
        if answer := self._ceph.ask(self._server, wish):
            self._known = noted(self._known, wish, answer, asked)

    def _later(self, least: float, action: Callable[[], None]) -> None:
        self._world.turns.later(self._world.chance.uniform(least, 3 * least), action)
