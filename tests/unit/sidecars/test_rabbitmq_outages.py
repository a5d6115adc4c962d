"""Hosts of a cluster go off and on in any order, and every node follows `decide`.

The model of RabbitMQ: a node with data runs as soon as a member runs, or all members are there, or
it was told to begin alone. A minority pauses when it loses members. What a majority has changed is
on each of its nodes, and must never be missing later.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, field, replace

import pytest

from sidecars.rabbitmq.decide import Do, History, Node, Phase, Situation, decide, written

NAMES = tuple(f"rabbit@10.0.0.{number}" for number in range(1, 4))
EXPIRY = 8  # rounds until the record of a dead program is gone
BOOT = 3
CALM = 80  # rounds in which every cluster has to be back


@dataclass
class Host:
    on: bool = True
    off_for: int = 0
    booting: int = 0
    forced: bool = False
    node: Node = field(default_factory=lambda: Node(Phase.EMPTY))
    changes: int = 0
    """How much of what the cluster was told it knows."""
    held: tuple[Do, str, int] = (Do.WAIT, "", 0)


@dataclass
class World:
    hosts: dict[str, Host] = field(default_factory=lambda: {name: Host() for name in NAMES})
    history: History = field(default_factory=History)
    beginner: str = ""
    changes: int = 0
    consul: bool = True

    def running(self) -> list[str]:
        return [n for n, h in self.hosts.items() if h.on and h.node.phase is Phase.RUNNING]

    def switch(self, name: str, on: bool) -> None:
        host = self.hosts[name]
        if host.on and not on:
            if host.node.epoch:
                host.node = replace(host.node, phase=Phase.STOPPED, there=())
            else:  # Consul has not heard of what it founded
                host.node = Node(Phase.EMPTY)
            host.forced, host.off_for = False, 0
            host.on = False
            self._pause()
        host.on = on

    def _pause(self) -> None:
        there = self.running()
        for name in there:
            node = self.hosts[name].node
            if 2 * len(set(there) & set(node.members)) <= len(node.members):
                self.hosts[name].node = replace(node, phase=Phase.WAITING, there=())

    def round(self) -> None:
        for host in self.hosts.values():
            host.off_for = 0 if host.on else host.off_for + 1
        if self.beginner and self.hosts[self.beginner].off_for > EXPIRY:
            self.beginner = ""
        for name, host in self.hosts.items():
            if host.on:
                self._serve(name, host)
        there = tuple(sorted(self.running()))
        for name in there:
            self.hosts[name].node = replace(self.hosts[name].node, there=there)
        if self.consul:
            for name, host in self.hosts.items():
                if host.on:
                    self._follow(name, host)
        there = tuple(self.running())
        known = any(self.hosts[name].node.epoch for name in there)  # else it is not announced yet
        if known and 2 * len(there) > len(self.hosts[there[0]].node.members):
            self.changes += 1
            for name in there:
                self.hosts[name].changes = self.changes

    def _serve(self, name: str, host: Host) -> None:
        """The server itself."""
        if host.node.phase not in (Phase.JOINING, Phase.STARTING, Phase.WAITING):
            return
        host.booting = max(0, host.booting - 1)
        if host.booting:
            return
        peers = [n for n in self.running() if not host.node.members or n in host.node.members]
        up = [n for n in host.node.members
              if self.hosts[n].on and self.hosts[n].node.phase is Phase.WAITING]  # fmt: skip
        if not peers and host.node.phase is Phase.JOINING:
            return
        if not peers and (not host.node.members or host.forced):
            members = host.node.members or (name,)
        elif peers:
            members = tuple(sorted({*self.hosts[peers[0]].node.members, name}))
            host.changes = self.hosts[peers[0]].changes
            for peer in peers:
                self.hosts[peer].node = replace(self.hosts[peer].node, members=members)
        elif {*up, name} == {m for n in (*up, name) for m in self.hosts[n].node.members}:
            members = host.node.members
            host.changes = max(self.hosts[n].changes for n in members)
        else:
            host.node = replace(host.node, phase=Phase.WAITING)
            return
        host.forced = False
        host.node = replace(host.node, phase=Phase.RUNNING, members=members)

    def _follow(self, name: str, host: Host) -> None:
        """The program beside it."""
        living = {n: h.node for n, h in self.hosts.items() if h.on}
        now = Situation(living, self.history, 3, NAMES, self.beginner)
        if host.node.phase is Phase.RUNNING:
            self.history = written(name, now) or self.history
            if name in self.history.there:
                host.node = replace(host.node, epoch=self.history.epoch)
        found = decide(name, now)
        begins = found.do in (Do.FOUND, Do.FORCE) or host.node.phase is Phase.STARTING
        if self.beginner == name and not begins:
            self.beginner = ""
        do, target, since = host.held
        host.held = (
            found.do,
            found.target,
            since + 1 if (do, target) == (found.do, found.target) else 0,
        )
        if host.held[2] < found.after / 2:
            return
        if found.do in (Do.FOUND, Do.FORCE):
            self.beginner = name
        if found.do in (Do.START, Do.FOUND, Do.FORCE):
            host.forced, host.booting = found.do is Do.FORCE, BOOT
            joins = host.node.phase is Phase.EMPTY and found.do is Do.START
            host.node = replace(host.node, phase=Phase.JOINING if joins else Phase.STARTING)
        elif found.do in (Do.ASIDE, Do.BACK):
            host.node, host.changes = Node(Phase.EMPTY), 0
        elif found.do is Do.FORGET:
            for peer in self.running():
                left = tuple(n for n in self.hosts[peer].node.members if n != found.target)
                self.hosts[peer].node = replace(self.hosts[peer].node, members=left)


def check(world: World) -> None:
    """One cluster, with all that a majority was ever told."""
    there = world.running()
    for name in there:
        assert set(there) <= set(world.hosts[name].node.members), "two clusters"
        assert world.hosts[name].changes == world.changes, "something is missing"


@pytest.mark.parametrize("seed", range(150))
def test_whatever_goes_off_and_on_two_of_three_come_back_with_everything(seed: int) -> None:
    dice, world = random.Random(seed), World()
    for _ in range(25):
        for name in dice.sample(NAMES, dice.choice([1, 1, 2, 3])):
            world.switch(name, dice.random() < 0.5)
        world.consul = dice.random() < 0.9
        for _ in range(dice.choice([1, 3, 10, 40])):
            world.round()
            check(world)
    world.consul = True
    away = dice.choice([None, *NAMES])
    for name in NAMES:
        world.switch(name, name != away)
    for _ in range(CALM):
        world.round()
        check(world)
    assert len(world.running()) == (3 if away is None else 2)
