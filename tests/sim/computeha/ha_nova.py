"""Nova as it was measured (33.0): what it believes of VMs, and what its computes really do.

`start` and `stop` are the truth: they run and end copies of VMs on hosts, and whoever made this
object judges them.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field

from bob.clients.http import Refused, Unreachable
from computeha.evacuation.facts import (
    Call,
    HostFacts,
    Instance,
    Move,
    MoveState,
    Service,
    Verb,
    Vm,
    VmState,
)
from tests.sim.computeha.ha_turns import Turns


@dataclass
class Row:
    """A VM in Nova's database."""

    id: str
    host: str
    state: VmState = VmState.ACTIVE
    unfit: str = ""
    lock: str = ""
    bound: bool = False
    """No other host takes it: its zone is full, or its group may not share one."""
    rebuilding: bool = False
    """An evacuation was asked for, and none has ended since."""
    opted_out: bool = False
    stopped_by_user: bool = False
    task: tuple[str, int] | None = None
    """A migration or a reboot, and the run of its host's nova-compute, with which it ends."""


@dataclass
class Migration:
    """A migration record; `status` as `MoveState`."""

    id: int
    vm: str
    source: str
    target: str
    live: bool
    state: MoveState = MoveState.UNDER_WAY
    runs: int = 0
    spoilt: bool = False
    """Nova will not note where the VM runs."""

    def works(self, computes: dict[str, Compute]) -> bool:
        """Its target is at it."""
        if self.live or self.state is not MoveState.UNDER_WAY or not self.target:
            return False
        target = computes[self.target]
        return target.running and target.runs == self.runs


@dataclass
class Compute:
    """The nova-compute of a host. `runs` counts its starts: what an earlier one began is over."""

    running: bool = True
    runs: int = 0
    beat: int = 0
    ended: float = float("-inf")
    forced_down: bool = False
    enabled: bool = True
    reason: str = ""


UP_SECONDS = 60.0  # for so long Nova believes in a nova-compute that is silent
FAILING = 0.1  # of all restarts, after they were accepted
UNSAVED = 0.03  # of all starts: the VM runs, and Nova cannot note it


@dataclass
class NovaTruth:
    turns: Turns
    chance: random.Random
    reaches: Callable[[str], bool]
    """Whether a host reaches Nova's messages (mgmt)."""
    start: Callable[[str, str], None]
    stop: Callable[[str, str], None]
    runs_on: Callable[[str, str], bool]
    computes: dict[str, Compute]
    rows: dict[str, Row]
    moves: list[Migration] = field(default_factory=list)
    down: bool = False
    unheard: bool = False
    """It does what it is told, and its answers get lost."""
    slow: float = 0.0
    """Seconds that every start of a VM takes longer."""
    queued: float = 0.0
    """Seconds that a message waits before a host takes it."""
    aborts: int = 0
    """In so many reboots QEMU dies before Nova has finished."""
    late: float = 0.0
    """Seconds that every answer takes longer."""

    # What the leader's client sees

    def look(self, host: str) -> HostFacts:
        if self.down:
            raise Unreachable("Nova does not answer", sent=True)
        compute = self.computes[host]
        if compute.running and self.reaches(host):
            compute.beat += 1
        up = compute.running and self.reaches(host) and not compute.forced_down
        service = Service(
            host, host, up, str(compute.beat), compute.forced_down, compute.enabled, compute.reason
        )
        rows = [row for row in self.rows.values() if row.host == host]
        vms = tuple(
            Vm(row.id, row.id, row.state, self._task(row), unfit=row.unfit, lock=row.lock)
            for row in rows
        )
        moves = tuple(
            Move(m.id, m.vm, m.live, m.target, m.state) for m in self.moves if m.source == host
        )
        return HostFacts(service, vms, moves)

    def instance(self, vm: str) -> Instance | None:
        if self.down:
            raise Unreachable("Nova does not answer", sent=True)
        row = self.rows[vm]
        found = Vm(vm, vm, row.state, self._task(row), lock=row.lock)
        return Instance(found, row.host, row.opted_out, row.stopped_by_user)

    def _task(self, row: Row) -> str:
        task, runs = row.task or ("", -1)
        return task if runs == self.computes[row.host].runs else ""

    def do(self, call: Call) -> None:
        if not self.down:
            self._obey(call)
        if self.down or self.unheard:
            raise Unreachable("Nova does not answer", sent=True)

    def _obey(self, call: Call) -> None:
        compute = self.computes.get(call.subject)
        match call.verb:
            case Verb.FORCE_DOWN:
                assert compute
                compute.forced_down = True
            case Verb.FORCE_UP:
                assert compute
                if any(self._blocks(m, call.subject) for m in self.moves):
                    raise Refused("done migrations remain", status=400)
                compute.forced_down = False
            case Verb.DISABLE:
                assert compute
                compute.enabled, compute.reason = False, call.detail
            case Verb.ENABLE:
                assert compute
                compute.enabled = True
            case Verb.RESET:
                self.rows[call.subject].state = VmState.ERROR
            case Verb.EVACUATE:
                self._evacuate(self.rows[call.subject], call.target)
            case Verb.MIGRATE:
                self._migrate(self.rows[call.subject])
            case Verb.LOCK:
                self.rows[call.subject].lock = call.detail
            case Verb.UNLOCK:
                self.rows[call.subject].lock = ""
            case Verb.RESTART:
                self._restart(self.rows[call.subject])

    # What happens

    def notices_death(self, vm: str, host: str) -> None:
        """nova-compute marks a VM as stopped some time after its process has ended."""
        row = self.rows[vm]
        idle = row.state is VmState.ACTIVE and not self._task(row) and not row.rebuilding
        dead = row.host == host and not self.runs_on(vm, host)
        if idle and dead and self.computes[host].running and self.reaches(host):
            row.state = VmState.STOPPED

    def _evacuate(self, row: Row, target: str) -> None:
        """Nova sends it to a host that it takes for up, where the message may wait for long."""
        source = self.computes[row.host]
        if source.running and self.reaches(row.host) and not source.forced_down:
            raise Refused("Compute service is still in use", status=400)
        fit = [] if row.bound else self._fit(row.host, target)
        state = MoveState.UNDER_WAY if fit else MoveState.FAILED
        move = Migration(len(self.moves) + 1, row.id, row.host, "", live=False, state=state)
        self.moves.append(move)
        row.rebuilding = bool(fit)
        if fit:
            chosen = self.chance.choice(fit)
            if self.queued:
                self.turns.later(self.queued, lambda: self._take(row, move, chosen))
            else:
                self._take(row, move, chosen)
        else:
            row.state = VmState.ERROR

    def _take(self, row: Row, move: Migration, host: str) -> None:
        """The target takes the message, and only now its name stands in the record."""
        target = self.computes[host]
        if not target.running or not self.reaches(host):
            self.turns.later(1.0, lambda: self._take(row, move, host))
            return
        others = [m for m in self.moves if m.vm == row.id and m.works(self.computes)]
        move.target, move.runs = host, target.runs
        # Measured: a second evacuation is accepted, fails, and leaves the VM where the database has
        # it, whatever becomes of the first.
        if others or row.host != move.source or not row.rebuilding:
            self._fail(row, move)
            for each in others:
                each.spoilt = True
            return
        self.turns.later(
            self.slow + self.chance.choice((0.5, 1.0, 3.0)), lambda: self._arrive(row, move)
        )

    def _arrive(self, row: Row, move: Migration) -> None:
        target = self.computes[move.target]
        if not target.running or target.runs != move.runs:
            return  # the record stays under way for ever
        if self.runs_on(row.id, move.target):  # "already exists"
            self._fail(row, move)
            return
        row.task = None  # the rebuild has replaced a task that the dead host left
        if row.state is VmState.STOPPED:  # it stays off
            move.state, row.host, row.rebuilding = MoveState.DONE, move.target, False
            return
        self.start(row.id, move.target)
        if move.spoilt or self.chance.random() < UNSAVED:
            self._fail(row, move)
        elif move.state is MoveState.UNDER_WAY:
            move.state = MoveState.DONE
            row.host, row.state, row.rebuilding = move.target, VmState.ACTIVE, False

    def _fail(self, row: Row, move: Migration) -> None:
        """A message that is taken later finds the VM in another state, and starts nothing."""
        move.state, row.state, row.rebuilding = MoveState.FAILED, VmState.ERROR, False

    def _migrate(self, row: Row) -> None:
        source = self.computes[row.host]
        if source.forced_down or not source.running or not self.reaches(row.host):
            raise Refused("Compute service is unavailable", status=400)
        move = self._record(row)
        if move.state is MoveState.FAILED:
            return
        runs = source.runs, self.computes[move.target].runs
        row.task = "migrating", source.runs
        self.turns.later(self.chance.uniform(0.5, 4.0), lambda: self._switch_over(row, move, runs))

    def _switch_over(self, row: Row, move: Migration, runs: tuple[int, int]) -> None:
        """The guest goes on at the target; the source tells the database a moment later."""
        source, target = self.computes[move.source], self.computes[move.target]
        if (source.runs, target.runs) != runs or not (source.running and target.running):
            row.task = None
            return
        if not self.runs_on(row.id, move.source):
            move.state, row.task = MoveState.FAILED, None
            return
        self.stop(row.id, move.source)
        self.start(row.id, move.target)

        def tell() -> None:
            if not source.running or source.runs != runs[0]:
                return
            if not self.reaches(move.source):  # its messages wait for it
                self.turns.later(1.0, tell)
                return
            move.state, row.host, row.task = MoveState.OVER, move.target, None

        self.turns.later(self.chance.uniform(0.05, 1.0), tell)

    def _restart(self, row: Row) -> None:
        compute = self.computes[row.host]
        if not compute.running or not self.reaches(row.host):
            raise Refused("Compute service is unavailable", status=409)
        if self._task(row) == "migrating":
            raise Refused("Cannot reboot while it is migrating", status=409)
        host, runs = row.host, compute.runs
        row.task, row.stopped_by_user = ("rebooting_hard", runs), False

        def abort() -> None:
            """Measured: Nova then undefines the domain, so libvirt reports no crash."""
            if compute.runs == runs:
                self.stop(row.id, host)
                row.state, row.task = VmState.ERROR, None

        def boot() -> None:
            if self.aborts and compute.running and compute.runs == runs:
                self.aborts -= 1
                self.start(row.id, host)
                self.turns.later(4.0, abort)
                return
            row.task = None
            if compute.running and compute.runs == runs and self.chance.random() > FAILING:
                self.stop(row.id, host)
                self.start(row.id, host)
                row.state = VmState.ACTIVE

        self.turns.later(self.chance.uniform(0.2, 1.5), boot)

    def compute_starts(self, host: str) -> None:
        """It destroys what was evacuated from here, also what is still on its way. Of several
        records of a VM only the last one is closed."""
        compute = self.computes[host]
        compute.running = True
        compute.runs += 1
        found = {
            move.vm: move
            for move in self.moves
            if move.source == host and not move.live
            and move.state in (MoveState.DONE, MoveState.UNDER_WAY)
        }  # fmt: skip
        for move in found.values():
            self.stop(move.vm, host)
            move.state = MoveState.OVER

    def compute_ends(self, host: str) -> None:
        compute = self.computes[host]
        compute.running = False
        compute.runs += 1
        compute.ended = self.turns.now

    def _blocks(self, move: Migration, host: str) -> bool:
        return move.source == host and not move.live and move.state is MoveState.DONE

    def _fit(self, source: str, target: str) -> list[str]:
        """Hosts that Nova would choose."""
        since = self.turns.now - UP_SECONDS
        return [
            name for name, each in self.computes.items()
            if name != source and (each.running or each.ended > since)
            and each.enabled and not each.forced_down and target in ("", name)
        ]  # fmt: skip

    def _record(self, row: Row) -> Migration:
        """Of a VM that moves alive: its target is asked first."""
        fit = [name for name in self._fit(row.host, "") if self.computes[name].running]
        chosen = self.chance.choice(fit) if fit else ""
        state = MoveState.UNDER_WAY if fit else MoveState.FAILED
        move = Migration(len(self.moves) + 1, row.id, row.host, chosen, live=True, state=state)
        self.moves.append(move)
        return move
