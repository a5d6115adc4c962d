"""Steps that run in parallel, and steps that outlast an overloaded server."""

import threading

import pytest

from bob.clients.http import Unreachable
from bob.errors import LockLost, Permanent
from bob.operations.engine import Engine, prerequisites
from bob.operations.record import State, StepState
from bob.operations.step import DONE, Phase, Step, needed
from bob.waiting import Clock
from tests.unit.operations.test_engine import Bench, World, make_steps


def phases(**after):
    return [Phase(name, name, *make_steps(name), after=first) for name, first in after.items()]


def test_a_step_waits_for_the_one_before_it_unless_it_names_others():
    steps = phases(a=None, b=None, c=(), d=("a", "left-out"))
    assert prerequisites(steps) == {"a": set(), "b": {"a"}, "c": set(), "d": {"a"}}


def test_independent_phases_run_at_the_same_time(tmp_path):
    both = threading.Barrier(2, timeout=30)
    world = World(before=lambda name: name in ("left", "right") and both.wait())
    steps = phases(first=(), left=("first",), right=("first",), last=("left", "right"))
    assert Bench(tmp_path, steps).run(world).state is State.DONE
    assert (world.applied[0], world.applied[3]) == ("first", "last")


def test_a_failure_lets_the_others_finish_and_a_second_run_goes_on(tmp_path):
    both = threading.Barrier(2, timeout=30)

    def fail(name):
        both.wait()
        if name == "left":
            raise Permanent("no room")

    bench = Bench(tmp_path, phases(left=(), right=(), last=("left", "right")))
    world = World(before=fail)
    with pytest.raises(Permanent, match="no room"):
        bench.run(world)
    record, _ = bench.store.read(bench.id)
    assert record.state is State.FAILED
    assert [s.state for s in record.steps] == [StepState.FAILED, StepState.DONE, StepState.PENDING]
    world.before = lambda name: None
    bench.run(world)
    assert world.applied == ["right", "left", "last"]


def test_a_new_leader_does_not_go_through_finished_phases_again(tmp_path):
    def lose_the_lead(name):
        if name == "last":
            raise LockLost("another agent leads")

    bench = Bench(tmp_path, phases(first=(), last=("first",)))
    with pytest.raises(LockLost):
        bench.run(World(before=lose_the_lead))
    forgetful = World()
    assert bench.run(forgetful).state is State.DONE
    assert forgetful.applied == ["last"]


def test_a_phase_applies_only_the_parts_that_are_missing(tmp_path):
    world = World(applied=["two"])
    Bench(tmp_path, [Phase("all", "all", *make_steps("one", "two", "three"))]).run(world)
    assert world.applied == ["two", "one", "three"]


class Overloaded(Step):
    """Every attempt times out. With `gain`, each gets that much further all the same."""

    name = title = "slow"

    def __init__(self, gain):
        self.gain, self.left = gain, 200

    def probe(self, context):
        return needed(f"{self.left} to go") if self.left else DONE

    def apply(self, context, deadline):
        self.left -= self.gain
        raise Unreachable("no answer in time", sent=True)


def run_overloaded(folder, gain):
    bench = Bench(folder, [Overloaded(gain)])
    clock = Clock(now=lambda: sum(bench.slept), sleep=bench.slept.append)
    engine = Engine(bench.store, bench.steps, bench.observer, clock, outage=60.0)
    return bench, lambda: engine.run(bench.id, World())


def test_timeouts_do_not_fail_a_step_that_makes_progress(tmp_path):
    bench, run = run_overloaded(tmp_path, gain=1)
    assert run().state is State.DONE
    assert sum(bench.slept) > 60


def test_without_progress_it_backs_off_and_fails_in_the_end(tmp_path):
    bench, run = run_overloaded(tmp_path, gain=0)
    with pytest.raises(Unreachable):
        run()
    assert sum(bench.slept) >= 60
    assert max(bench.slept) > 4 * bench.slept[0]


def test_a_second_run_keeps_the_times_of_what_was_done(tmp_path):
    def fail(name):
        if name == "two":
            raise Permanent("no room")

    bench, world = Bench(tmp_path), World(before=fail)
    with pytest.raises(Permanent):
        bench.run(world)
    first = bench.store.read(bench.id)[0].step("one")
    world.before = lambda name: None
    assert (
        Engine(bench.store, bench.steps, bench.observer).run(bench.id, world).step("one") == first
    )
