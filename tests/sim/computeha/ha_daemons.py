"""The real code of hosts and leader, running in the simulated world."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from bob.daemon.host_faults import STORAGE
from bob.errors import BobError, LockLost
from computeha.config import Rules
from computeha.evacuation.facts import Call, HostFacts, Instance, Progress
from computeha.host_store import Answered, Renewer
from computeha.leader.network_state import ObservedSighting, see
from computeha.leader.nova_calls import Evacuator
from computeha.leader.situation import Asked, Site
from computeha.leader.term import LeaderLoop
from computeha.model import Isolation, Lease, Order, Own, Phase, Record, Sighting
from computeha.node.decide import State
from computeha.node.host_agent import Keeper
from computeha.restart.facts import Crash
from computeha.restart.restarter import Restarter
from computeha.serving import unfit
from tests.sim.computeha.ha_bmc import BmcTruth
from tests.sim.computeha.ha_ceph import CephClient
from tests.sim.computeha.ha_turns import Process
from tests.sim.computeha.ha_wires import NETWORKS
from tests.sim.computeha.ha_world import Kv, World

CLOCK_START = 1000.0
FEED_SECONDS = 2.0
DECISION = "decision", ""


class Conflict(BobError):
    """Somebody has written in between."""


class HostKv:
    def __init__(self, world: World, host: str) -> None:
        self._world = world
        self._host = host

    def renew(self, network: str, lease: Lease) -> Order | None:
        def write(kv: Kv) -> Order | None:
            standing = kv.leases.get(self._host)
            if standing is not None and standing.place > lease.place:
                raise Conflict("a newer one stands there")
            kv.leases[self._host] = lease
            return kv.orders.get(self._host)

        return self._world.call(self._host, network, write)


class HostVms:
    """What the killer sees of its host: it cannot end what hangs on a disk."""

    def __init__(self, world: World, host: str) -> None:
        self._world = world
        self._host = host

    def look(self) -> bool:
        return bool(self._world.machines[self._host].vms) or self._compute.running

    def kill(self) -> None:
        machine = self._world.machines[self._host]
        machine.permit = False
        self._world.forget_crashes(self._host)
        if self._compute.running:
            self._world.nova.compute_ends(self._host)
        if not machine.stuck and machine.vms:
            self._world.tell(f"{self._host} kills its VMs")
            self._world.kill_all(self._host)

    def open(self) -> None:
        machine, boots = self._world.machines[self._host], self._world.machines[self._host].boots
        machine.permit = True

        def start() -> None:
            if (
                machine.on
                and machine.boots == boots
                and machine.permit
                and not self._compute.running
            ):
                self._world.nova.compute_starts(self._host)

        self._world.turns.later(self._world.chance.uniform(0.5, 3.0), start)

    def restart(self) -> None:
        machine, boots = self._world.machines[self._host], self._world.machines[self._host].boots

        def go() -> None:
            if machine.on and machine.boots == boots:
                self._world.tell(f"{self._host} restarts itself")
                self._world.reset(self._host)

        self._world.turns.later(self._world.chance.uniform(0.5, 3.0), go)

    @property
    def _compute(self) -> object:
        return self._world.nova.computes[self._host]


class Kept:
    """The file below /run: it outlives the daemon, not the boot."""

    def __init__(self) -> None:
        self.state: State | None = None
        self.boots = -1

    def save(self, state: State) -> None:
        self.state = state


class HostDaemon:
    """`start` is what systemd does at a boot and after a crash."""

    def __init__(
        self, world: World, host: str, rules: Rules, isolation: Isolation, ceph: bool
    ) -> None:
        self._world = world
        self._ceph = ceph
        self._host = host
        self._rules = rules
        self._isolation = isolation
        self._rate = world.chance.uniform(0.99, 1.01)
        self.watchdog = True
        self._kept = Kept()
        self._kept.state = State(Phase.OPEN, renewed=self.now())
        self._kept.boots = 0
        self.keeper: Keeper

    def now(self) -> float:
        return CLOCK_START + self._world.turns.now * self._rate

    def start(self) -> None:
        world, machine = self._world, self._world.machines[self._host]
        if self._kept.boots != machine.boots:
            self._kept.state, self._kept.boots = None, machine.boots
        state = self._kept.state or State(Phase.FENCING, since=self.now(), renewed=self.now())
        process = machine.daemon = Process(self._host)
        boot_id = f"{machine.boots:010}"
        renewer = Renewer(
            HostKv(world, self._host), NETWORKS, self.now, Answered(state.renewed, state.times)
        )
        keeper = self.keeper = Keeper(
            state, boot_id, renewer, HostVms(world, self._host), self._kept, self.now,
            self._rules.times, self._isolation,
        )  # fmt: skip

        def decide() -> Iterator[float]:
            while True:
                keeper.step()
                quiet = keeper.state.phase is Phase.OPEN
                yield 1.5 if quiet else 0.25

        def renew() -> Iterator[float]:
            news = -1
            while True:
                began = world.turns.now
                latest = world.news()
                if latest != news:
                    news = latest
                    own = {name: gossip.own(self._host) for name, gossip in world.gossip.items()}
                    well = all(each is Own.WELL for each in own.values())
                state = keeper.state
                lease = Lease(
                    self._host, boot_id, int(self.now() * 100), state.phase, state.number,
                    self._rules.times, machine.armed, self._isolation, own,
                    tuple(machine.vms), f"{boot_id}.{world.nova.computes[self._host].runs}",
                    ceph_vms=tuple(machine.vms - world.ceph.elsewhere) if self._ceph else (),
                    ceph_addresses=tuple(sorted(world.ceph.used[self._host])) if self._ceph else (),
                    crashed=tuple(sorted(machine.crashed)), faults=tuple(sorted(machine.faults)),
                    storage_ok=STORAGE not in machine.faults
                    and world.turns.now >= world.storage_ok_from,
                )  # fmt: skip
                renewer.renew(lease, wide=not well or state.phase is not Phase.OPEN)
                yield max(1.0 - (world.turns.now - began), 0.05)

        def feed() -> Iterator[float]:
            while True:
                if self.watchdog and self.now() < keeper.feed_until:
                    world.feed(self._host, self._rules.times.watchdog)
                yield FEED_SECONDS

        keeper.step()
        for work in (feed, renew, decide):
            world.turns.spawn(process, work(), world.chance.uniform(0, 0.3))


class SlowNova:
    """Nova as seen from a server: what it told may be over when it is acted upon."""

    def __init__(self, world: World, server: str) -> None:
        self._world = world
        self._server = server

    def look(self, host: str) -> HostFacts:
        found = self._world.nova.look(host)
        self._world.turns.sleep(self._world.nova.late + self._world.chance.uniform(0.0, 0.2))
        return found

    def instance(self, vm: str) -> Instance | None:
        found = self._world.nova.instance(vm)
        self._world.turns.sleep(self._world.nova.late + self._world.chance.uniform(0.0, 0.2))
        return found

    def do(self, call: Call) -> None:
        self._world.tell(f"{self._server}: {call.verb} {call.subject} {call.target}")
        self._world.nova.do(call)


class LeaderKv:
    """`epoch` guards every write; the judge looks at each decision as it takes effect."""

    def __init__(
        self, world: World, server: str, epoch: int, judge: Callable[[Record, Record], None]
    ) -> None:
        self._world = world
        self._server = server
        self._epoch = epoch
        self._judge = judge
        self._known: dict[tuple[str, str], int] = {}

    def _mgmt(self, action: Callable[[Kv], object]) -> object:
        return self._world.call(self._server, "mgmt", action)

    def leases(self, network: str) -> Mapping[str, Lease]:
        return self._world.call(self._server, network, lambda kv: dict(kv.leases))

    def look(self) -> None:
        def read(kv: Kv) -> None:
            self._known = dict(kv.writes)
            self._read = dict(kv.records), dict(kv.progress), dict(kv.asked)
            self._seen = dict(kv.sightings)

        self._world.call(self._server, "mgmt", read)

    def sightings(self) -> Mapping[str, Sighting]:
        return self._seen

    def records(self) -> Mapping[str, Record]:
        return self._read[0]

    def progress(self) -> Mapping[str, Progress]:
        return self._read[1]

    def asked(self) -> Mapping[str, Asked]:
        return self._read[2]

    def _write(self, kv: Kv, known: Mapping[tuple[str, str], int]) -> None:
        """As leader, and only over what we know."""
        self._world.guard(self._server, self._epoch)
        if any(kv.writes.get(key, 0) != index for key, index in known.items()):
            raise Conflict(f"one of {list(known)} has changed")
        for key, index in known.items():
            kv.writes[key] = self._known[key] = index + 1

    def confirm(self) -> None:
        self._mgmt(lambda kv: self._world.guard(self._server, self._epoch))

    def save_record(self, record: Record) -> None:
        known = {key: self._known.get(key, 0) for key in (("record", record.node), DECISION)}

        def write(kv: Kv) -> None:
            self._write(kv, known)
            before = kv.records.get(record.node, Record(record.node))
            if (before.stage, before.number) != (record.stage, record.number):
                kv.asked.pop(record.node, None)
                self._world.tell(
                    f"{self._server}: {record.node} {record.stage} #{record.number}: "
                    f"{record.reason} {record.proof}"
                )
                self._judge(before, record)
            kv.records[record.node] = record

        self._mgmt(write)

    def save_progress(self, progress: Progress) -> None:
        key = "progress", progress.node
        known = {key: self._known.get(key, 0)}

        def write(kv: Kv) -> None:
            self._write(kv, known)
            kv.progress[progress.node] = progress

        self._mgmt(write)

    def crashes(self) -> Mapping[str, Crash]:
        return self._world.call(self._server, "mgmt", lambda kv: dict(kv.crashes))

    def save_crash(self, vm: str, crash: Crash | None) -> None:
        def write(kv: Kv) -> None:
            self._world.guard(self._server, self._epoch)
            kv.crashes.pop(vm, None)
            kv.crashes.update({vm: crash} if crash else {})

        self._mgmt(write)

    def give(self, network: str, order: Order) -> None:
        def write(kv: Kv) -> None:
            standing = kv.orders.get(order.node)
            if standing is None or standing.place <= order.place:
                kv.orders[order.node] = order

        self._world.call(self._server, network, write)


class ServerDaemon:
    """An observer that may lead."""

    def __init__(
        self,
        world: World,
        server: str,
        rules: Rules,
        judge: Callable[[Record, Record], None],
        ceph: bool,
    ) -> None:
        self._world = world
        self._server = server
        self._rules = rules
        self._judge = judge
        self._ceph = ceph
        self._seq = 0
        self._term: LeaderLoop | None = None
        self._seen: dict[str, ObservedSighting] = {}

    def start(self) -> None:
        world = self._world
        process = world.machines[self._server].daemon = Process(self._server)
        world.beliefs.pop(self._server, None)
        self._term = None
        for work in (self._observe, self._lead, self._evacuate):
            world.turns.spawn(process, work(), world.chance.uniform(0, 0.5))

    def _observe(self) -> Iterator[float]:
        """At once when there is news, and every two seconds."""
        world, news, spoken = self._world, -1, 0.0
        while True:
            latest = world.news()
            if latest != news:
                own = {name: gossip.own(self._server) for name, gossip in world.gossip.items()}
                members = {n: dict(g.members[self._server]) for n, g in world.gossip.items()}
            if latest != news or world.turns.now - spoken >= 2.0:
                news, spoken = latest, world.turns.now
                self._seq += 1
                with suppress(BobError):
                    self._speak(Sighting(self._server, self._seq, own, members))
            yield 0.5

    def _speak(self, sighting: Sighting) -> None:
        def write(kv: Kv) -> None:
            kv.sightings[self._server] = sighting

        self._world.call(self._server, "mgmt", write)

    def _lead(self) -> Iterator[float]:
        world = self._world
        epoch, next_look = 0, 0.0
        while True:
            if world.turns.now >= next_look:  # in between it believes what it heard last
                next_look = world.turns.now + 2.0
                if world.lock.holder not in ("", self._server) or self._is_fit():
                    world.elect(self._server)
                else:
                    world.resign(self._server)
            if self._server not in world.beliefs:
                self._term = None
                yield 1.0
                continue
            try:
                held = world.leadership(self._server)
                if held.epoch != epoch or self._term is None:
                    epoch = held.epoch
                    self._board = LeaderKv(world, self._server, epoch, self._judge)
                    self._term = LeaderLoop(
                        self._board, BmcTruth(world), self._rules,
                        lambda: world.leadership(self._server),
                        lambda: world.turns.now, lambda: world.turns.now,
                        storage=CephClient(world, self._server, world.ceph) if self._ceph else None,
                    )  # fmt: skip
                    self._evacuator = Evacuator(
                        SlowNova(world, self._server),
                        self._board.save_progress, self._board.confirm, lambda: world.turns.now,
                    )  # fmt: skip
                    self._restarter = Restarter(
                        self._board, self._term.hosts,
                        lambda: world.turns.now, lambda: world.turns.now,
                    )  # fmt: skip
                busy = self._term.step(Site(world.hosts, world.servers, frozenset(world.away)))
            except LockLost:
                self._term = None
                rest = 1.0
            except BobError:
                rest = 0.5
            else:
                rest = 0.25 if busy else 0.9
            yield rest

    def _is_fit(self) -> bool:
        """By the sightings that it could read last."""
        world, now = self._world, self._world.turns.now
        for name, sighting in world.kv["mgmt"].sightings.items():
            self._seen[name] = see(self._seen.get(name), sighting, now)
        return not unfit(self._server, NETWORKS, self._seen, world.servers, now)

    def _evacuate(self) -> Iterator[float]:
        world = self._world
        while True:
            hosts = world.hosts if self._term and self._term.situations else ()
            did = [host for host in hosts if self._help(host)]
            if self._term and world.crashes:
                with suppress(BobError):
                    self._restarter.step(SlowNova(world, self._server))
            yield 0.5 if did else 1.0

    def _help(self, host: str) -> bool:
        term = self._term
        if term is None or term.task(host) is None:
            return False
        with suppress(BobError):
            self._evacuator.step(term.progress.get(host), lambda: term.task(host))
        return True
