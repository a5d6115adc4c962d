"""Three networks: who reaches whom, what gossip makes of it, and where a KV has a quorum."""

from __future__ import annotations

import random
from collections.abc import Iterable

from computeha.model import Member, Own
from tests.sim.computeha.ha_turns import Turns

NETWORKS = ("mgmt", "storage", "tenant")


class Wire:
    """One network. A machine is on it when it is powered; faults take it off in part."""

    def __init__(self, name: str, machines: Iterable[str], servers: Iterable[str]) -> None:
        self.name = name
        self.machines = tuple(machines)
        self.servers = tuple(servers)
        self.off: set[str] = set()  # without power
        self.cut: set[str] = set()  # NIC without carrier
        self.deaf: set[str] = set()  # receives nothing, carrier stays
        self.mute: set[str] = set()  # what it sends gets lost, carrier stays
        self.apart: set[frozenset[str]] = set()  # pairs that do not reach each other
        self.dead = False  # the switch
        self.agents_down: set[str] = set()  # Consul agents that do not run
        self.refresh()

    def hears(self, one: str, other: str) -> bool:
        """Whether what `other` sends reaches `one`."""
        if self.dead or one in self.gone or other in self.gone:
            return False
        if one in self.deaf or other in self.mute:
            return False
        return not self.apart or frozenset((one, other)) not in self.apart

    def meets(self, one: str, other: str) -> bool:
        """Whether they hear each other."""
        if one not in self._linked or other not in self._linked:
            return False
        return not self.apart or frozenset((one, other)) not in self.apart

    def way(self, who: str) -> tuple[bool, bool]:
        """Whether a request reaches the KV, and whether its answer comes back."""
        found = self._ways.get(who)
        if found is None:
            found = self._ways[who] = self._way(who)
        return found

    def _way(self, who: str) -> tuple[bool, bool]:
        if not self.quorum or who in self.agents_down:
            return False, False
        if who in self.quorum:
            return True, True
        there = any(self.hears(server, who) for server in self.quorum)
        return there, any(self.meets(server, who) for server in self.quorum)

    def refresh(self) -> None:
        """Call after every change: who is in the pool of the quorum, and who is in touch at all."""
        self.gone = self.off | self.cut
        lost = set(self.machines) if self.dead else self.gone | self.deaf | self.mute
        self._linked = set(self.machines) - lost
        self._ways: dict[str, tuple[bool, bool]] = {}
        up = [server for server in self.servers if server not in self.agents_down]
        self.quorum: frozenset[str] = frozenset()
        for server in up:
            side = frozenset(s for s in up if s == server or self.meets(server, s))
            if 2 * len(side) > len(self.servers) and server not in self.off:
                self.quorum = side
                break
        self.groups = self._groups()
        self.touch = {
            m: any(self.meets(m, o) for o in self.machines if o != m) for m in self.machines
        }

    def _groups(self) -> dict[str, int]:
        """Gossip goes through third parties: whoever is linked by others belongs together."""
        found: dict[str, int] = {}
        running = [m for m in self.machines if m not in self.agents_down]
        for number, machine in enumerate(running):
            if machine in found:
                continue
            found[machine] = number
            pending = [machine]
            while pending:
                one = pending.pop()
                for other in running:
                    if other not in found and self.meets(one, other):
                        found[other] = number
                        pending.append(other)
        return found


class Gossip:
    """What each observer believes of each machine on one network, some seconds late."""

    def __init__(self, wire: Wire, turns: Turns, chance: random.Random) -> None:
        self._wire = wire
        self._turns = turns
        self._chance = chance
        self._changes = 0
        self.members = {s: dict.fromkeys(wire.machines, Member.ALIVE) for s in wire.servers}
        self.silent_since: dict[str, float] = {}
        self.news = 0  # rises whenever somebody may see another thing than before

    def changed(self) -> None:
        """The wire is another one now: beliefs follow."""
        self._changes += 1
        self.news += 1
        self._turns.later(2.0, self._speak)
        change, wire = self._changes, self._wire
        for machine in wire.machines:
            if wire.touch[machine]:
                self.silent_since.pop(machine, None)
            else:
                self.silent_since.setdefault(machine, self._turns.now)
        self._turns.later(self._chance.uniform(0.2, 2.0), lambda: self._settle(change, heal=True))
        self._turns.later(self._chance.uniform(2.0, 4.0), lambda: self._settle(change, heal=False))

    def forget(self, observer: str) -> None:
        """Its agent starts anew: it learns of those alone that it meets."""
        self.members[observer] = {observer: Member.ALIVE}

    def _settle(self, change: int, *, heal: bool) -> None:
        if change != self._changes:
            return
        self.news += 1
        groups = self._wire.groups
        for observer, members in self.members.items():
            own = groups.get(observer)
            for machine in self._wire.machines:
                if machine == observer:
                    continue
                together = own is not None and groups.get(machine) == own
                if together and heal:
                    members[machine] = Member.ALIVE
                elif not together and not heal and members.get(machine) is Member.ALIVE:
                    members[machine] = Member.FAILED

    def _speak(self) -> None:
        self.news += 1

    def own(self, machine: str) -> Own:
        """How a machine finds its own network."""
        if machine in self._wire.cut:
            return Own.CUT
        since = self.silent_since.get(machine)
        if since is None:
            return Own.WELL
        return Own.SILENT if self._turns.now - since >= 2.0 else Own.UNSURE
