"""The engine under random crashes, failures and a world that falls back.

A schedule is a seed. The world is a set of effects; a step needs three of them, and the process may
die before or after each effect and each write of the record. Hosts are re-installed in between, so
effects vanish. Whatever happens, the operation ends as if nothing had happened. A failure names its
seed; `check(SEED)` replays it.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass, field

import pytest

from bob.errors import BobError, Temporary
from bob.operations.engine import Engine
from bob.operations.record import Operation, State, StepRecord, StepState, new_id
from bob.operations.step import DONE, Probe, Step, needed
from bob.waiting import Clock, Deadline
from tests.fakes.memory_store import MemoryStore

SCHEDULES = 2_000
BATCH = 200
STEPS = ("keys", "binaries", "servers", "clients", "verify")
PARTS = ("a", "b", "c")
RUNS_LIMIT = 200  # a schedule calms down after 50 accidents, so far fewer are needed


class Killed(BaseException):
    """The process ends here."""


@dataclass
class World:
    """Effects that hold now, and the accidents still to come."""

    random: random.Random
    effects: set[str] = field(default_factory=set)
    accidents: int = 50
    now: float = 0.0

    def maybe(self, chance: float) -> bool:
        if self.accidents and self.random.random() < chance:
            self.accidents -= 1
            return True
        return False

    def crash_point(self) -> None:
        if self.maybe(0.03):
            raise Killed

    def sleep(self, seconds: float) -> None:
        self.now += seconds


class DyingStore(MemoryStore):
    """The process may die just before or just after a write."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self._world = world

    def write(self, operation: Operation, version: int) -> int:
        self._world.crash_point()
        written = super().write(operation, version)
        self._world.crash_point()
        return written


def make_step(step_name: str, before: tuple[str, ...]) -> Step[World]:
    class Simulated(Step[World]):
        name = step_name
        title = f"do {step_name}"

        def probe(self, context: World) -> Probe:
            missing = {f"{step_name}/{part}" for part in PARTS} - context.effects
            return needed(f"{sorted(missing)} missing") if missing else DONE

        def apply(self, context: World, deadline: Deadline) -> None:
            for earlier in before:
                complete = {f"{earlier}/{part}" for part in PARTS} <= context.effects
                assert complete, f"{step_name} was applied without {earlier}"
            for part in PARTS:
                context.crash_point()
                if context.maybe(0.05):
                    raise Temporary("the host does not answer")
                if context.maybe(0.02):
                    raise BobError("the disk is full")
                context.effects.add(f"{step_name}/{part}")
                context.crash_point()

    return Simulated()


class Silent:
    def started(self, step: StepRecord, reason: str) -> None: ...
    def retrying(self, step: StepRecord, error: BobError, delay: float) -> None: ...
    def finished(self, step: StepRecord, applied: bool) -> None: ...


def run_until_done(seed: int) -> tuple[World, DyingStore, Operation]:
    world = World(random.Random(seed))
    store = DyingStore(world)
    steps = [make_step(name, STEPS[:place]) for place, name in enumerate(STEPS)]
    records = tuple(StepRecord(name=step.name, title=step.title) for step in steps)
    made = Operation(id=new_id(), kind="sim", target="t", scopes=("s",), steps=records)
    store.create(made)
    clock = Clock(now=lambda: world.now, sleep=world.sleep)
    for _ in range(RUNS_LIMIT):
        before = store.read(made.id)[1]
        try:
            done = Engine(store, steps, Silent(), clock).run(made.id, world)
        except (Killed, BobError):
            stored, version = store.read(made.id)
            assert version >= before
            if stored.state is State.DONE:  # it died after its very last write
                return world, store, stored
            assert store.active("s") == made.id, "an unfinished operation lost its scope"
            if world.maybe(0.3):  # a host is re-installed before the next run
                lost = world.random.choice(STEPS)
                world.effects -= {f"{lost}/{part}" for part in PARTS}
            continue
        return world, store, done
    raise AssertionError(f"not done after {RUNS_LIMIT} runs")


def check(seed: int) -> None:
    try:
        world, store, done = run_until_done(seed)
    except AssertionError as error:
        raise AssertionError(f"seed {seed}: {error}") from error
    assert world.effects == {f"{s}/{p}" for s in STEPS for p in PARTS}, f"seed {seed}"
    assert done.state is State.DONE
    assert store.active("s") is None
    for step in done.steps:
        assert step.state is StepState.DONE, f"seed {seed}: {step}"
        assert step.error == ""
        assert step.finished is not None


@pytest.mark.parametrize("first", range(0, SCHEDULES, BATCH))
def test_every_schedule_ends_like_the_undisturbed_one(first: int) -> None:
    for seed in range(first, first + BATCH):
        check(seed)


def test_the_simulation_finds_an_engine_that_trusts_its_record(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Planted bug: a step that the record calls done is not probed again."""
    original: Callable[..., None] = Engine._run_step

    def trusting(self: Engine[World], step: Step[World], world: World) -> None:
        if self._saved.step(step.name).state is not StepState.DONE:
            original(self, step, world)

    monkeypatch.setattr(Engine, "_run_step", trusting)
    with pytest.raises(AssertionError):
        for seed in range(SCHEDULES):
            check(seed)
