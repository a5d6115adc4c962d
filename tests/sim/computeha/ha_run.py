"""One schedule: a small cloud, faults, then quiet; and what has to hold all the time."""

from __future__ import annotations

import random
from collections.abc import Callable
from contextlib import suppress

from bob.errors import BobError
from computeha.config import Rules, matrix
from computeha.evacuation.facts import Call, Verb, VmState
from computeha.evacuation.plan import OLD
from computeha.evacuation.vm_evacuation import STUCK_SECONDS
from computeha.model import Isolation, Phase, Record, Stage
from computeha.restart.facts import Crash, Recovery
from tests.sim.computeha.ha_daemons import HostDaemon, ServerDaemon
from tests.sim.computeha.ha_faults import FAULTS, ON_LIVE_HOSTS, Fault
from tests.sim.computeha.ha_wires import NETWORKS
from tests.sim.computeha.ha_world import Broken, World

QUIET_SECONDS = 150.0
NOTICED_SECONDS = 20.0  # a leader that hangs may still carry out what it decided before
LOST = (Stage.FENCING, Stage.EVACUATING, Stage.FENCED)


class Run:
    """A cloud with `hosts` compute hosts and three servers. `faulty`: hosts that have a fault now,
    or had one a moment ago."""

    def __init__(
        self,
        seed: int,
        hosts: int = 4,  # one less, and two lost ones would be more than half
        vms: int = 4,
        rules: Rules | None = None,
        isolation: Isolation = Isolation.FENCE,
        ceph: bool = False,
    ) -> None:
        self.seed = seed
        self.chance = random.Random(seed)
        self.world = World(self.chance, hosts, vms)
        self.rules = rules or Rules(matrix(NETWORKS, {}))
        self.faulty: dict[str, float] = {}
        self.fences = 0
        self.quiet = False  # no more faults begin
        self.restored_midway = False
        self.forgotten: set[str] = set()  # blocklist entries whose record a restore has dropped
        self.hosts = {
            host: HostDaemon(self.world, host, self.rules, isolation, ceph)
            for host in self.world.hosts
        }
        self.servers = {
            server: ServerDaemon(self.world, server, self.rules, self._judge, ceph)
            for server in self.world.servers
        }
        self.world.start_daemon = self.start
        for name in self.world.machines:
            self.start(name)

    def start(self, name: str) -> None:
        (self.hosts.get(name) or self.servers[name]).start()

    def until(self, condition: Callable[[], bool], limit: float) -> float:
        """Let time pass until something holds; how long it took. Raises `Broken` at the limit."""
        began = self.world.turns.now
        while not condition():
            self.world.turns.run(self.world.turns.now + 0.25)
            if self.world.turns.now - began > limit:
                raise Broken(f"not reached within {limit:g} s")
        return self.world.turns.now - began

    def go(self, seconds: float) -> None:
        self.world.turns.run(self.world.turns.now + seconds)

    def _judge(self, before: Record, after: Record) -> None:
        """A host is fenced only when something is wrong with it, and never too many at once."""
        if after.stage is not Stage.FENCING or before.stage is Stage.FENCING:
            return
        self.fences += 1
        now, away, back = self.world.turns.now, self.world.away, self.world.back
        if now - away.get(after.node, now) > NOTICED_SECONDS:
            raise Broken(f"{after.node} is fenced while a person works on it: {after.reason}")
        # An old backup may have made the leader forget whom it has switched off.
        well = self.world.machines[after.node].on
        if well and now > self.faulty.get(after.node, -1.0):
            raise Broken(f"{after.node} is fenced without a fault: {after.reason}")
        records = self.world.kv["mgmt"].records.values()
        limits = self.rules.limits
        old = {each.node for each in records if now - each.at >= limits.window}
        lost = {each.node for each in records if each.stage in LOST}
        # Who is in somebody's hands does not count, nor who was when the leader looked.
        lost -= old | away.keys() | {n for n, at in back.items() if now - at < NOTICED_SECONDS}
        if len(lost | {after.node}) > limits.hosts:
            raise Broken(f"{sorted(lost)} are lost, and {after.node} is fenced, too")

    # The end

    def settled(self) -> bool:
        """Every VM runs once, and every host that has power serves."""
        world = self.world
        for host, progress in world.kv["mgmt"].progress.items():
            if progress.said == OLD and not progress.done:  # a person does what he is told
                world.nova.compute_ends(host)
                world.nova.compute_starts(host)
        for vm in world.copies:
            self._start_by_hand(vm, world.kv["mgmt"].crashes.get(vm))
        if any(machine.faults for machine in world.machines.values()):
            return False
        records = world.kv["mgmt"].records
        # Bob cannot tell these from an administrator's entries. They expire, and block nobody.
        unused = self.forgotten - set(world.ceph.address.values())
        if world.ceph.entries.keys() - unused:
            return False
        return all(len(found) == 1 for found in world.copies.values()) and all(
            self.hosts[host].keeper.state.phase is Phase.OPEN
            and world.nova.computes[host].running
            and world.nova.computes[host].enabled
            and not world.nova.computes[host].forced_down
            and records.get(host, Record(host)).stage is Stage.IN_SERVICE
            for host in world.hosts
            if world.machines[host].on
        )

    def _start_by_hand(self, vm: str, crash: Crash | None) -> None:
        """Somebody starts a VM that compute HA has given up, or of whose crash it never heard."""
        world, recovery = self.world, crash.recovery if crash else Recovery.RUNNING
        lost = vm in world.forgotten_crashes and world.nova.rows[vm].state is VmState.STOPPED
        unheard = lost and recovery is Recovery.RUNNING
        if (recovery is Recovery.FAILED or unheard) and not world.copies[vm]:
            with suppress(BobError):
                if not world.nova.instance(vm).vm.task:
                    world.nova.do(Call(Verb.RESTART, vm))

    def trace(self) -> str:
        state = [
            f"{vm}: {sorted(found)}, Nova: {self.world.nova.rows[vm]}"
            for vm, found in self.world.copies.items()
        ]
        records = [str(record) for record in self.world.kv["mgmt"].records.values()]
        records += map(str, self.world.kv["mgmt"].crashes.values())
        return "\n".join([f"seed {self.seed}", *self.world.told, *state, *records])


def chaos(run: Run, seconds: float) -> list[Fault]:
    """Random faults for so long; those that are still there at the end are returned."""
    chance, world = run.chance, run.world
    world.lossy = chance.choice((0.0, 0.0, 0.05, 0.2))
    world.nova.slow = chance.choice((0.0, 0.0, 4.0, 15.0))
    under_way: list[Fault] = []
    end = world.turns.now + seconds
    while world.turns.now < end:
        fault = chance.choice(FAULTS + ON_LIVE_HOSTS if world.crashes else FAULTS)(run)
        world.tell(f"fault: {fault}")
        fault.begin()
        under_way.append(fault)
        run.go(chance.choice((0.3, 1.0, 3.0, 8.0, 15.0, 30.0)))
        while under_way and chance.random() < 0.6:
            mended = under_way.pop(chance.randrange(len(under_way)))
            world.tell(f"mended: {mended}")
            mended.end()
    return under_way


def check(seed: int, *, crashes: bool = True) -> Run:
    """Run one schedule, with faults on live hosts if `crashes`. Raises `Broken` with its trace."""
    isolation = Isolation.FENCE if seed % 8 else Isolation.KEEP
    run = Run(seed, isolation=isolation, ceph=seed % 3 > 0)
    run.world.crashes = crashes
    if seed % 5 < 2:  # each VM has its disks on Ceph, on a NAS, or on both
        kinds = {vm: seed // 15 // 3**n % 3 for n, vm in enumerate(sorted(run.world.copies))}
        run.world.ceph.elsewhere = {vm for vm, kind in kinds.items() if kind}
        run.world.ceph.both = {vm for vm, kind in kinds.items() if kind == 1}
    try:
        run.go(run.chance.uniform(2.0, 5.0))
        left = chaos(run, run.chance.choice((3.0, 10.0, 30.0)))
        run.quiet, run.world.nova.aborts = True, 0
        run.world.lossy = run.world.nova.slow = 0.0
        for fault in left:
            run.world.tell(f"mended: {fault}")
            fault.end()
        if run.restored_midway:  # who was being helped at that moment is forgotten: no VM twice,
            run.go(QUIET_SECONDS)  # but a person has to look whether all run
        else:  # one that is stuck is started anew at last, and Nova may fail to note that
            run.until(run.settled, QUIET_SECONDS + run.rules.limits.window + 2 * STUCK_SECONDS)
        return run
    except Broken as error:
        raise Broken(f"{error}\n{run.trace()}") from None
    finally:
        run.world.turns.close()
