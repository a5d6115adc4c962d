"""Hosts with power, watchdogs, BMCs and VMs, the KV of three networks, and the judge of it all.

The truth is here: which copy of a VM runs where. Everything else (daemons, leader, Nova) only hears
of it. `broken` tells when an invariant does not hold.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TypeVar

from bob.clients.http import Unreachable
from bob.election import Leadership
from bob.errors import BobError, LockLost
from computeha.evacuation.facts import Progress
from computeha.leader.situation import Asked
from computeha.model import Lease, Order, Record, Sighting
from computeha.restart.facts import Crash
from tests.sim.computeha.ha_ceph import CephTruth
from tests.sim.computeha.ha_nova import Compute, NovaTruth, Row
from tests.sim.computeha.ha_turns import Process, Turns
from tests.sim.computeha.ha_wires import NETWORKS, Gossip, Wire

T = TypeVar("T")
CALL_SECONDS, REFUSAL_SECONDS = 1.0, 0.05
NOTICE_SECONDS = 15.0
LOCK_TTL, LOCK_VALID = 10.0, 9.0


class Broken(AssertionError):
    """An invariant does not hold."""


@dataclass
class Kv:
    """What stands in the KV of one network."""

    leases: dict[str, Lease] = field(default_factory=dict)
    orders: dict[str, Order] = field(default_factory=dict)
    sightings: dict[str, Sighting] = field(default_factory=dict)
    records: dict[str, Record] = field(default_factory=dict)
    progress: dict[str, Progress] = field(default_factory=dict)
    asked: dict[str, Asked] = field(default_factory=dict)
    crashes: dict[str, Crash] = field(default_factory=dict)
    writes: dict[tuple[str, str], int] = field(default_factory=dict)
    """How often each of the leader's keys was written: what Consul calls its modify index."""


@dataclass
class Lock:
    """`epoch` counts the holders. Free again when its holder is silent, or gossip has lost it."""

    holder: str = ""
    epoch: int = 0
    renewed: float = 0.0
    free_at: float = 0.0


@dataclass
class Machine:
    """A host or a server; `boots` counts. `stuck`: VMs that no signal ends (a hanging disk).

    `bmc`: it answers. `obeys`: it also does what it is told. `swapped`: who answers is the BMC of
    another machine, which is off. `lag`: seconds until an answer of a KV arrives.
    """

    name: str
    on: bool = True
    boots: int = 0
    vms: set[str] = field(default_factory=set)
    crashed: set[str] = field(default_factory=set)
    faults: set[str] = field(default_factory=set)
    stuck: bool = False
    permit: bool = True
    fed_until: float = float("inf")
    armed: bool = False
    bmc: bool = True
    obeys: bool = True
    swapped: bool = False
    lag: float = 0.0
    returns: bool = True
    daemon: Process = field(default_factory=lambda: Process("none"))


class World:
    def __init__(self, chance: random.Random, hosts: int, vms: int) -> None:
        self.chance = chance
        self.turns = Turns()
        self.servers = ("s1", "s2", "s3")
        self.hosts = tuple(f"h{number}" for number in range(1, hosts + 1))
        names = (*self.servers, *self.hosts)
        self.machines = {name: Machine(name) for name in names}
        self.wires = {name: Wire(name, names, self.servers) for name in NETWORKS}
        self.gossip = {n: Gossip(wire, self.turns, chance) for n, wire in self.wires.items()}
        self.kv = {name: Kv() for name in NETWORKS}
        self.lock = Lock()
        self.beliefs: dict[str, Leadership] = {}
        self.lossy = 0.0
        self.crashes = True  # single VMs may crash, and the leader looks for that
        self.storage_ok_from = 0.0  # after an outage of all of Ceph, no host is a witness before
        self.unread: set[tuple[str, str]] = set()  # who gets no answer from which network's KV
        self.away: dict[str, float] = {}  # since when a person works on these hosts
        self.back: dict[str, float] = {}  # since when nobody does any more
        self.told: list[str] = []
        self.start_daemon: Callable[[str], None] = lambda host: None
        self.copies: dict[str, set[str]] = {}
        self.forgotten_crashes: set[str] = set()
        self._ended: dict[str, float] = {}
        self._judging = False
        self.ceph = CephTruth(self)
        rows = {}
        for number in range(vms):
            vm, host = f"vm{number + 1}", self.hosts[number % hosts]
            rows[vm] = Row(vm, host)
            self.copies[vm] = {host}
            self.ceph.clients[vm, host] = self.ceph.address[host]
            self.machines[host].vms.add(vm)
        self.nova = NovaTruth(
            self.turns, chance, self._reaches_nova, self.start_vm, self.stop_vm,
            lambda vm, host: host in self.copies[vm],
            {host: Compute() for host in self.hosts}, rows,
        )  # fmt: skip

    # VMs

    def start_vm(self, vm: str, host: str) -> None:
        machine = self.machines[host]
        if not machine.on:
            return
        self.tell(f"{vm} starts on {host}")
        machine.vms.add(vm)
        machine.crashed.discard(vm)
        self.forgotten_crashes.discard(vm)
        self.copies[vm].add(host)
        address = self.ceph.clients[vm, host] = self.ceph.address[host]
        if address in self.ceph.entries and vm not in self.ceph.elsewhere - self.ceph.both:
            raise Broken(f"{vm} starts on {host}, where it cannot write")
        self.judge_copies()

    def judge_copies(self) -> None:
        """Of several copies of a VM one at most may write to its disk, as long as they live."""
        several = [vm for vm, hosts in self.copies.items() if len(hosts) > 1]
        for vm in several:
            writing = sorted(host for host in self.copies[vm] if self.ceph.writes(vm, host))
            if len(writing) > 1:
                raise Broken(f"{vm} runs on {writing}")
        if several and not self._judging:
            self._judging = True
            self.turns.later(0.5, self._judge_again)

    def _judge_again(self) -> None:
        self._judging = False
        self.judge_copies()

    def stop_vm(self, vm: str, host: str) -> None:
        self.machines[host].vms.discard(vm)
        self.copies[vm].discard(host)

    def end_vm(self, vm: str, host: str, *, crash: bool) -> None:
        """QEMU crashes, or its guest shuts down."""
        self.tell(f"{vm} {'crashes' if crash else 'shuts down'} on {host}")
        self.stop_vm(vm, host)
        if crash:
            self.machines[host].crashed.add(vm)
        self._ended[vm] = ended = self.turns.now
        self.turns.later(
            NOTICE_SECONDS, lambda: self._ended[vm] == ended and self.nova.notices_death(vm, host)
        )

    def forget_crashes(self, host: str) -> None:
        """The host is fenced or reset."""
        self.forgotten_crashes |= self.machines[host].crashed
        self.machines[host].crashed.clear()

    def kill_all(self, host: str) -> None:
        self.forget_crashes(host)
        for vm in list(self.machines[host].vms):
            self.stop_vm(vm, host)

    # Power

    def power_off(self, name: str) -> None:
        machine = self.machines[name]
        if not machine.on:
            return
        self.tell(f"{name} is off")
        machine.on, machine.stuck, machine.permit = False, False, False
        machine.fed_until, machine.armed = float("inf"), False
        machine.daemon.alive = False
        self.kill_all(name)
        if name in self.nova.computes:
            self.nova.compute_ends(name)
        self.rewire(lambda wire: wire.off.add(name))

    def power_on(self, name: str) -> None:
        machine = self.machines[name]
        if machine.on:
            return
        self.tell(f"{name} is on")
        if name in self.hosts:
            self.ceph.used[name] = {self.ceph.address[name]}
        if name in self.servers:
            for gossip in self.gossip.values():
                gossip.forget(name)
        machine.on = True
        machine.boots += 1
        self.rewire(lambda wire: wire.off.discard(name))
        self.start_daemon(name)

    def reset(self, name: str) -> None:
        """What a watchdog does."""
        self.power_off(name)
        if self.machines[name].returns:
            self.turns.later(self.chance.uniform(3.0, 20.0), lambda: self.power_on(name))

    def feed(self, host: str, seconds: float) -> None:
        """The watchdog resets the host unless it is fed again within `seconds`."""
        machine = self.machines[host]
        waiting = machine.armed
        machine.fed_until, machine.armed = self.turns.now + seconds, True
        if not waiting:
            self._watch(host, machine.boots)

    def _watch(self, host: str, boots: int) -> None:
        machine = self.machines[host]
        if not machine.on or machine.boots != boots or not machine.armed:
            return
        left = machine.fed_until - self.turns.now
        if left > 0:
            self.turns.later(left, lambda: self._watch(host, boots))
        else:
            self.tell(f"the watchdog resets {host}")
            self.reset(host)

    # Networks

    def rewire(self, change: Callable[[Wire], object], *names: str) -> None:
        for name in names or NETWORKS:
            change(self.wires[name])
            self.wires[name].refresh()
            self.gossip[name].changed()

    def news(self) -> int:
        """Rises whenever somebody may see another thing than before, on any network."""
        mgmt, storage, tenant = self.gossip.values()
        return mgmt.news + storage.news + tenant.news

    def call(self, who: str, network: str, action: Callable[[Kv], T]) -> T:
        """A request to the KV of a network: it may be lost, unanswered, or late."""
        wire = self.wires[network]
        if who in wire.agents_down:
            self.turns.sleep(REFUSAL_SECONDS)
            raise Unreachable("connection refused", sent=False)
        there, back = (False, False) if (who, network) in self.unread else wire.way(who)
        if there and back and self.lossy and self.chance.random() < self.lossy:
            there, back = self.chance.choice(((False, True), (True, False), (True, True)))
            if there and back:  # carried out after the client has given up
                self.turns.later(
                    self.chance.uniform(1.0, 15.0), lambda: _late(action, self.kv[network])
                )
                there = False
        if there and back:
            answer = action(self.kv[network])
            if self.machines[who].lag:
                self.turns.sleep(self.machines[who].lag)
            return answer
        if there:
            _late(action, self.kv[network])
        self.turns.sleep(CALL_SECONDS)
        raise Unreachable("no answer in time", sent=True)

    def _reaches_nova(self, host: str) -> bool:
        return self.machines[host].on and self.wires["mgmt"].way(host)[1]

    # The lock

    def leadership(self, server: str) -> Leadership:
        """What the server believes: valid for a while after it was heard last."""
        mine = self.beliefs.get(server)
        if mine is None or self.turns.now >= mine.valid_until:
            raise LockLost("does not lead")
        return mine

    def elect(self, server: str) -> None:
        """Take part: renew, or take a lock that is free."""
        lock, now = self.lock, self.turns.now
        if not self.wires["mgmt"].way(server)[1]:
            return
        self.expire()
        if lock.holder == "" and now >= lock.free_at:
            lock.holder, lock.epoch = server, lock.epoch + 1
            self.tell(f"{server} leads in epoch {lock.epoch}")
        if lock.holder == server:
            lock.renewed = now
            self.beliefs[server] = Leadership(lock.epoch, server, now + LOCK_VALID)
        else:
            self.beliefs.pop(server, None)

    def resign(self, server: str) -> None:
        """Give the lead up, if we have it."""
        self.beliefs.pop(server, None)
        if self.lock.holder == server and self.wires["mgmt"].way(server)[1]:
            self.lock.holder, self.lock.free_at = "", self.turns.now

    def expire(self) -> None:
        lock, now = self.lock, self.turns.now
        if not lock.holder:
            return
        seen = [
            members.get(lock.holder)
            for s, members in self.gossip["mgmt"].members.items()
            if s != lock.holder
        ]
        lost = sum(member == "failed" for member in seen) > 1
        if lost or now - lock.renewed > LOCK_TTL * 1.5:
            lock.holder, lock.free_at = "", now + 1.0

    def guard(self, server: str, epoch: int) -> None:
        """What the servers know, at the moment of a write."""
        self.expire()
        if (self.lock.holder, self.lock.epoch) != (server, epoch):
            self.beliefs.pop(server, None)
            raise LockLost("somebody else leads")

    # What is seen of it

    def tell(self, what: str) -> None:
        self.told.append(f"{self.turns.now:8.2f} {what}")


def _late(action: Callable[[Kv], object], kv: Kv) -> None:
    try:
        action(kv)
    except BobError:
        return
