"""What can go wrong. Each fault begins, and is mended later; both may happen at any moment."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from bob.daemon.host_faults import STORAGE, SWITCH
from computeha.model import Stage
from healthcheck.supervision.storage import WITNESS_SECONDS
from tests.sim.computeha.ha_wires import NETWORKS, Wire

if TYPE_CHECKING:
    from tests.sim.computeha.ha_run import Run

SETTLED = (Stage.IN_SERVICE, Stage.FENCED)
AFTER_SECONDS = 60.0  # for so long a fault explains why a host is fenced


class Fault:
    """`hosts` are those that it concerns."""

    def __init__(
        self,
        run: Run,
        name: str,
        hosts: tuple[str, ...],
        begin: Callable[[], object],
        end: Callable[[], object],
    ) -> None:
        self._run = run
        self._name = name
        self._hosts = hosts
        self._begin = begin
        self._end = end

    def __str__(self) -> str:
        return self._name

    def begin(self) -> None:
        for host in self._hosts:
            self._run.faulty[host] = float("inf")
        self._begin()

    def end(self) -> None:
        for host in self._hosts:
            self._run.faulty[host] = self._run.world.turns.now + AFTER_SECONDS
        self._end()


def _nic(run: Run, kind: str, set_name: str) -> Fault:
    world, chance = run.world, run.chance
    machine = chance.choice((*world.hosts, *world.hosts, *world.servers))
    networks = chance.choice((("mgmt",), ("storage",), ("tenant",), ("mgmt", "storage"), NETWORKS))

    def begin(wire: Wire) -> None:
        getattr(wire, set_name).add(machine)

    def end(wire: Wire) -> None:
        getattr(wire, set_name).discard(machine)

    return Fault(
        run, f"{machine} {kind} on {networks}", (machine,),
        lambda: world.rewire(begin, *networks), lambda: world.rewire(end, *networks),
    )  # fmt: skip


def cut(run: Run) -> Fault:
    return _nic(run, "has no carrier", "cut")


def deaf(run: Run) -> Fault:
    return _nic(run, "hears nothing", "deaf")


def mute(run: Run) -> Fault:
    return _nic(run, "is not heard", "mute")


def agent(run: Run) -> Fault:
    return _nic(run, "has no Consul agent", "agents_down")


def pair(run: Run) -> Fault:
    """Two machines do not reach each other, everybody else reaches both."""
    world = run.world
    two = frozenset(run.chance.sample(sorted(world.machines), 2))
    name = run.chance.choice(NETWORKS)
    return Fault(
        run, f"{sorted(two)} apart on {name}", tuple(two),
        lambda: world.rewire(lambda wire: wire.apart.add(two), name),
        lambda: world.rewire(lambda wire: wire.apart.discard(two), name),
    )  # fmt: skip


def partition(run: Run) -> Fault:
    """A rack is on its own, on all networks or on one."""
    world, chance = run.world, run.chance
    side = set(chance.sample(sorted(world.machines), chance.randint(1, 4)))
    pairs = {frozenset((a, b)) for a in side for b in world.machines if b not in side}
    networks = chance.choice((NETWORKS, (chance.choice(NETWORKS),)))
    return Fault(
        run, f"partition {sorted(side)} on {networks}", tuple(world.machines),
        lambda: world.rewire(lambda wire: wire.apart.update(pairs), *networks),
        lambda: world.rewire(lambda wire: wire.apart.difference_update(pairs), *networks),
    )  # fmt: skip


def switch(run: Run) -> Fault:
    """A whole network is down: nobody may be fenced for that."""
    world, name = run.world, run.chance.choice(NETWORKS)

    def turn(dead: bool) -> Callable[[Wire], None]:
        def change(wire: Wire) -> None:
            wire.dead = dead

        return change

    return Fault(
        run, f"the switch of {name} is dead", (),
        lambda: world.rewire(turn(True), name), lambda: world.rewire(turn(False), name),
    )  # fmt: skip


def power(run: Run) -> Fault:
    """With or without its BMC; the power comes back later."""
    world, chance = run.world, run.chance
    name = chance.choice((*world.hosts, *world.hosts, *world.servers))
    bmc = chance.random() < 0.6
    machine = world.machines[name]

    def begin() -> None:
        machine.bmc, machine.returns = bmc, False
        world.power_off(name)

    def end() -> None:
        machine.bmc = machine.returns = True
        world.power_on(name)

    return Fault(run, f"{name} loses power (BMC {'lives' if bmc else 'dies'})", (name,), begin, end)


def reboot(run: Run) -> Fault:
    world = run.world
    name = run.chance.choice(world.hosts)
    return Fault(run, f"{name} reboots", (name,), lambda: world.reset(name), lambda: None)


def freeze(run: Run) -> Fault:
    """A daemon stands still, then goes on as if nothing had been."""
    world, chance = run.world, run.chance
    name = chance.choice((*world.hosts, *world.servers, *world.servers))
    seconds = chance.choice((1.0, 4.0, 9.0, 13.0, 40.0))

    def begin() -> None:
        world.machines[name].daemon.frozen_until = world.turns.now + seconds

    return Fault(
        run, f"the daemon of {name} stands still for {seconds:g} s", (name,), begin, lambda: None
    )


def crash(run: Run) -> Fault:
    """The daemon dies, and systemd starts it again."""
    world, chance = run.world, run.chance
    name = chance.choice((*world.hosts, *world.servers))
    seconds = chance.choice((0.5, 2.0, 8.0))
    machine = world.machines[name]

    def begin() -> None:
        machine.daemon.alive = False
        boots = machine.boots

        def again() -> None:
            if machine.on and machine.boots == boots and not machine.daemon.alive:
                run.start(name)

        world.turns.later(seconds, again)

    return Fault(
        run, f"the daemon of {name} crashes for {seconds:g} s", (name,), begin, lambda: None
    )


def compute(run: Run) -> Fault:
    """nova-compute dies, and systemd starts it again: what was about to start there never does."""
    world = run.world
    name = run.chance.choice(world.hosts)
    machine, nova = world.machines[name], world.nova

    def begin() -> None:
        if not nova.computes[name].running:
            return
        nova.compute_ends(name)
        boots = machine.boots
        world.turns.later(
            1.0,
            lambda: machine.on and machine.boots == boots and machine.permit
            and not nova.computes[name].running and nova.compute_starts(name),
        )  # fmt: skip

    return Fault(run, f"the nova-compute of {name} is restarted", (), begin, lambda: None)


def qemu(run: Run) -> Fault:
    """A VM's QEMU crashes, perhaps again soon after each of its next starts."""
    world, chance = run.world, run.chance
    vm, times = chance.choice(sorted(world.copies)), chance.choice((1, 1, 3, 4))

    def strike(left: int, patience: int) -> None:
        if hosts := sorted(world.copies[vm]):
            world.end_vm(vm, chance.choice(hosts), crash=True)
            world.nova.aborts += chance.random() < 0.1
            left -= 1
        if left and patience and not run.quiet:
            world.turns.later(chance.uniform(1.0, 6.0), lambda: strike(left, patience - 1))

    return Fault(run, f"the QEMU of {vm} crashes {times} times", (), lambda: strike(times, 12), int)


def half_dead(run: Run) -> Fault:
    """A host lives, and reports that something its VMs need does not work."""
    machine = run.world.machines[run.chance.choice(run.world.hosts)]
    kind = run.chance.choice((STORAGE, STORAGE, SWITCH, "libvirtd"))
    lasts = run.chance.choice((0.0, 25.0, 40.0))  # it outlasts the schedule's other faults

    def end() -> None:
        run.faulty[machine.name] += lasts
        run.world.turns.later(lasts, lambda: machine.faults.discard(kind))

    return Fault(
        run, f"{kind} fails on {machine.name}", (machine.name,),
        lambda: machine.faults.add(kind), end,
    )  # fmt: skip


def ceph_outage(run: Run) -> Fault:
    """All hosts' I/O hangs, and each notices the start and the end at its own time."""
    world, chance = run.world, run.chance
    machines = [world.machines[host] for host in world.hosts]

    def begin() -> None:
        world.storage_ok_from = float("inf")
        for each in machines:
            world.turns.later(chance.uniform(0, 25), partial(each.faults.add, STORAGE))

    def end() -> None:
        world.storage_ok_from = world.turns.now + WITNESS_SECONDS
        for each in machines:
            world.turns.later(chance.uniform(26, 60), partial(each.faults.discard, STORAGE))

    return Fault(run, "Ceph hangs for all hosts", (), begin, end)


def stuck(run: Run) -> Fault:
    """VMs that no signal ends."""
    world = run.world
    machine = world.machines[run.chance.choice(world.hosts)]

    def turn(value: bool) -> Callable[[], None]:
        def change() -> None:
            machine.stuck = value

        return change

    return Fault(
        run, f"VMs of {machine.name} hang in the kernel", (machine.name,), turn(True), turn(False)
    )


def bmc(run: Run) -> Fault:
    world = run.world
    machine = world.machines[run.chance.choice(world.hosts)]

    def turn(value: bool) -> Callable[[], None]:
        def change() -> None:
            machine.bmc = value

        return change

    return Fault(
        run, f"the BMC of {machine.name} is dead", (machine.name,), turn(False), turn(True)
    )


def nova(run: Run) -> Fault:
    truth = run.world.nova

    def turn(value: bool) -> Callable[[], None]:
        def change() -> None:
            truth.down = value

        return change

    return Fault(run, "Nova does not answer", (), turn(True), turn(False))


def maintenance(run: Run) -> Fault:
    """A person works on a host, or has paused all of it."""
    world, chance = run.world, run.chance
    names = chance.choice((world.hosts, (chance.choice(world.hosts),)))

    def begin() -> None:
        world.away.update(dict.fromkeys(names, world.turns.now))

    def end() -> None:
        for name in names:
            world.away.pop(name, None)
            world.back[name] = world.turns.now

    return Fault(run, f"a person works on {names}", (), begin, end)


def isolated(run: Run) -> Fault:
    """Nobody hears a host, not even its BMC, and all its VMs go on: the worst there is."""
    world, chance = run.world, run.chance
    machine = world.machines[chance.choice(world.hosts)]
    kind = chance.choice(("cut", "deaf", "mute"))
    also = chance.choice(("", "", "stuck", "frozen", "crashed"))

    def begin() -> None:
        machine.bmc = False
        machine.stuck = also == "stuck"
        if also == "frozen":
            machine.daemon.frozen_until = world.turns.now + chance.choice((6.0, 9.0, 30.0))
        if also == "crashed":
            machine.daemon.alive = False
        world.rewire(lambda wire: getattr(wire, kind).add(machine.name))

    def end() -> None:
        machine.bmc, machine.stuck = True, False
        world.rewire(lambda wire: getattr(wire, kind).discard(machine.name))
        if also == "crashed" and machine.on and not machine.daemon.alive:
            run.start(machine.name)

    return Fault(run, f"{machine.name} is isolated ({kind}) {also}", (machine.name,), begin, end)


def ceph(run: Run) -> Fault:
    """Its monitors or one of its OSDs are of no use, or a host gets another address."""
    truth, chance = run.world.ceph, run.chance
    host = chance.choice(run.world.hosts)
    kind = chance.choice(
        ("no majority", "refuses commands", "an OSD is behind", "an address moves")
    )

    def begin() -> None:
        truth.mons = truth.mons and kind != "no majority"
        truth.obeys = truth.obeys and kind != "refuses commands"
        if kind == "an OSD is behind":
            truth.behind.setdefault(host, run.world.turns.now)
        if kind == "an address moves":
            truth.move(host, f"10.0.1.{chance.randrange(250)}")

    def end() -> None:
        truth.mons = truth.obeys = True
        truth.behind.pop(host, None)

    return Fault(run, f"Ceph: {kind} ({host})", (), begin, end)


def restore(run: Run) -> Fault:
    """An operator puts an old backup of the KV back: decisions and orders are those of then."""
    kv = run.world.kv["mgmt"]
    kept = replace(
        kv, orders=dict(kv.orders), records=dict(kv.records), progress=dict(kv.progress),
        leases=dict(kv.leases),
    )  # fmt: skip

    def end() -> None:
        if any(each.stage not in SETTLED for each in kv.records.values()):
            run.restored_midway = True
        run.forgotten.update(address for each in kv.records.values() for address in each.blocked)
        for part in ("orders", "records", "progress", "leases"):
            getattr(kv, part).clear()
            getattr(kv, part).update(getattr(kept, part))
        for key in kv.writes:
            kv.writes[key] += 1

    return Fault(
        run, f"a backup is made at {run.world.turns.now:.0f} s, and put back", (), lambda: None, end
    )


FAULTS = (
    isolated,
    isolated,
    isolated,
    cut,
    deaf,
    mute,
    agent,
    pair,
    partition,
    switch,
    power,
    power,
    reboot,
    freeze,
    freeze,
    crash,
    compute,
    stuck,
    bmc,
    nova,
    ceph,
    maintenance,
    maintenance,
    restore,
)
ON_LIVE_HOSTS = (qemu, qemu, half_dead, half_dead, ceph_outage)
