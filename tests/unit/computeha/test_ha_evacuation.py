"""What is asked of Nova, and what is not asked twice."""

from __future__ import annotations

from dataclasses import replace

import pytest

from computeha.evacuation.facts import (
    HostFacts,
    MoveState,
    Progress,
    Service,
    Try,
    Verb,
    VmState,
)
from computeha.evacuation.plan import evacuate, leave, plan
from computeha.evacuation.vm_evacuation import Others, evacuations
from computeha.model import UNSEEN, Record, Stage
from tests.unit.computeha.evacuation_samples import (
    BEGUN,
    DOWN,
    FAILED,
    HOSTS,
    NOBODY,
    OVER,
    SERVES,
    made,
    move,
    take,
    task,
    tried,
    vm,
)
from tests.unit.computeha.ha_samples import lease


def asked(vms, moves=(), progress=BEGUN, waited=None, others=NOBODY, service=DOWN):
    facts = HostFacts(service, tuple(vms), tuple(moves))
    trips = evacuations(progress, facts, waited or {}, others)
    found = evacuate(progress, facts.service, trips, "lost")
    return made(found), [(call.verb, call.subject, call.target) for call in found.calls]


def with_host(**changed):
    """The others, of which h2 says something else."""
    return Others(frozenset(), HOSTS | {"h2": replace(HOSTS["h2"], **changed)})


def test_nova_takes_the_host_for_dead_first():
    _, calls = asked([vm()], service=SERVES)
    assert [verb for verb, _, _ in calls] == [Verb.FORCE_DOWN, Verb.DISABLE]


def test_running_and_important_vms_go_first_and_few_at_once():
    vms = [vm("off", VmState.STOPPED), vm("b"), vm("c", priority=5), vm("d"), vm("e")]
    progress, calls = asked(vms)
    assert [subject for _, subject, _ in calls] == ["c", "b", "d", "e"]
    assert set(progress.tries) == {"b", "c", "d", "e"}
    assert not progress.done


def test_a_paused_vm_is_reset_first():
    assert [c[0] for c in asked([vm(state=VmState.PAUSED)])[1]] == [Verb.RESET, Verb.EVACUATE]


@pytest.mark.parametrize("lost", [vm(unfit="its disk is on the host"), vm(state=VmState.OTHER)])
def test_who_cannot_survive_stays_and_is_told_of(lost):
    progress, calls = asked([lost])
    assert not calls
    assert progress.done
    assert "a" in progress.left


@pytest.mark.parametrize("task", ["powering-on", "unrescuing"])
def test_whose_start_waits_for_the_host_starts_nowhere_else(task):
    progress, calls = asked([vm(state=VmState.STOPPED, task=task)])
    assert (calls, progress.done) == ([], True)
    assert "evacuated to that host" in progress.left["a"]


ONCE = [
    # moves, progress, seconds since the try, whether it is asked (again)
    ([], BEGUN, 0, True),
    ([], tried(), 299, False),  # the call may still be on its way
    ([], tried(), 301, True),
    ([], tried(failed=True), 6, True),  # Nova has refused, and done nothing
    ([move()], tried(), 500, False),  # Nova may take its time: a second one would wreck it
    ([move()], BEGUN, 0, False),  # somebody else has asked
    ([move(target="")], tried(), 299, False),  # every host lives: one of them will take it
    ([move(target="")], tried(), 301, True),
    ([move(state=FAILED)], tried(), 60, False),  # its host may run it, and say so soon
    ([move(state=FAILED)], tried(failed=True), 7, False),  # what it said last is from before
    ([move(state=FAILED)], tried(failed=True), 9, True),
    ([move(state=FAILED)], tried(count=4, failed=True), 30, False),
    ([move(3, state=OVER)], BEGUN, 0, True),  # of a failure long ago
    ([move(3, state=OVER)], tried(after=3), 10, False),
    ([move(state=OVER)], tried(), 301, True),  # `completed`, but it has not moved
    ([move()], tried(target="h2", life="c1"), 60, False),
    ([move()], tried(target="h2", life="c0"), 60, True),  # its nova-compute was restarted
    ([move()], tried(), 601, True),  # it never ends
]


@pytest.mark.parametrize(("moves", "progress", "seconds", "again"), ONCE)
def test_a_vm_is_asked_for_once(moves, progress, seconds, again):
    _, calls = asked([vm()], moves, progress, {"a": float(seconds)})
    assert bool(calls) == again


def next_target(failed_on, others=NOBODY):
    """The host that is named after an evacuation has failed on each of these."""
    moves = [move(n, target=host, state=FAILED) for n, host in enumerate(failed_on, start=1)]
    progress = tried(count=len(moves), after=len(moves) - 1, failed=True)
    ((_, _, target),) = asked([vm()], moves, progress, {"a": 301.0}, others)[1]
    return target


@pytest.mark.parametrize(
    ("failed_on", "target"),
    [
        (["h2"], ""),
        (["h3", "h2"], ""),
        (["h2", "h2"], "h3"),
        (["h2", "h2", ""], ""),  # the scheduler has rejected h3
        (["", ""], ""),
    ],
)
def test_a_vm_that_keeps_failing_on_one_host_is_sent_to_another(failed_on, target):
    assert next_target(failed_on) == target


def test_each_other_host_with_a_nova_compute_gets_its_turn():
    more = {
        name: lease(node=name, compute=life, vms=()) for name, life in [("h4", "c"), ("h5", "")]
    }
    others, failed_on = Others(frozenset(), HOSTS | more), ["h2", "h2"]
    named = {next_target(failed_on + ["", "h2"] * rejected, others) for rejected in range(3)}
    assert named == {"h3", "h4"}


@pytest.mark.parametrize(
    "others",
    [
        Others(frozenset(), {"h2": HOSTS["h2"]}, silent=frozenset({"h3"})),
        Others(frozenset(), HOSTS | {"h3": replace(HOSTS["h3"], compute="")}),
    ],
    ids=["not heard", "without nova-compute"],
)
def test_nova_may_have_sent_it_where_nobody_takes_it(others):
    assert not asked([vm()], [move(target="")], tried(), {"a": 59.0}, others)[1]
    assert asked([vm()], [move(target="")], tried(), {"a": 61.0}, others)[1]


def test_a_dead_target_is_not_waited_for():
    others = Others(frozenset({"h2"}), {})
    assert asked([vm()], [move()], tried(), {"a": 60.0}, others)[1] == [(Verb.EVACUATE, "a", "")]


def test_where_a_vm_is_going_is_noted():
    """Its nova-compute only later: a lease may still tell of the one before."""
    taken, _ = asked([vm()], [move()], tried())
    assert taken.tries == {"a": Try(1, 0, target="h2")}
    assert asked([vm()], [move()], taken, {"a": 7.0})[0] == taken
    later, _ = asked([vm()], [move()], taken, {"a": 8.0})
    assert later.tries == {"a": Try(1, 0, target="h2", life="c1")}


def test_an_evacuation_that_never_ends_is_asked_for_again_at_the_same_host():
    stuck, failed = move(), move(10, state=FAILED)
    _, calls = asked([vm()], [stuck], tried(), {"a": 601.0})
    assert calls == [(Verb.EVACUATE, "a", "h2")]
    again = tried(2, 9, target="h2", life="c1", failed=True)
    assert asked([vm()], [stuck, failed], again, {"a": 601.0})[1] == calls
    given_up = tried(4, 9, target="h2", life="c1", failed=True)
    assert "is stuck" in asked([vm()], [stuck], given_up, {"a": 601.0})[0].left["a"]


def test_who_has_arrived_where_nobody_is_heard_any_more_starts_nowhere_else():
    """What follows would be a second start on another host."""
    known, failed = tried(target="h2", failed=True), [move(state=FAILED)]
    there = with_host(vms=("a",))
    noted, _ = asked([vm(lock="bob: x")], failed, known, {"a": 601.0}, there)
    quiet = Others(frozenset(), {"h3": HOSTS["h3"]})
    found, calls = asked([vm(lock="bob: x")], failed, noted, {"a": 601.0}, quiet)
    assert (calls, *found.left) == ([], "a")
    dead = replace(quiet, dead=frozenset({"h2"}))
    moves = asked([vm(lock="bob: x")], failed, noted, {"a": 601.0}, dead)[1]
    assert [verb for verb, _, _ in moves] == [Verb.UNLOCK, Verb.EVACUATE]


def test_what_was_done_for_an_order_before_a_boot_says_nothing_of_a_later_one():
    """A host forgets what it was ordered, and may get the same number again."""
    done = Progress("h1", 5, done=True, boot_id="1-a")
    assert done.is_for(Record("h1", Stage.FENCED, 5, "1-a"))
    assert not done.is_for(Record("h1", Stage.UNFENCING, 5, "2-b"))


def test_a_host_that_nova_does_not_know_is_not_waited_for():
    assert asked([], service=None)[0].done


def test_who_has_arrived_is_not_waited_for_a_second_time():
    """Nova may never note where it runs."""
    known, there = tried(target="h2", life="c1"), with_host(vms=("a",))
    waiting, _ = asked([vm()], [move()], known, {"a": 599.0}, there)
    assert (waiting.tries["a"].over, waiting.left) == (0, {})
    found, _ = asked([vm()], [move()], known, {"a": 600.0}, there)
    assert (found.tries["a"].over, *found.left) == (9, "a")


def test_an_evacuation_that_somebody_else_has_asked_for_is_noted():
    progress, _ = asked([vm()], [move()])
    assert progress.tries == {"a": Try(1, 9, 8, "h2")}
    assert progress.restart == ("a",)


FAILED_THERE = ([move(state=FAILED)], tried(failed=True))
MOVED_ALIVE = ([move(live=True)], tried(count=0, after=9, over=9))


@pytest.mark.parametrize(("moves", "progress"), [FAILED_THERE, MOVED_ALIVE])
def test_a_vm_that_a_host_runs_is_started_nowhere_else(moves, progress):
    others = with_host(vms=("a",))
    assert not asked([vm()], moves, progress, {"a": 20.0}, others)[0].done  # is it still arriving?
    found, calls = asked([vm()], moves, progress, {"a": 60.0}, others)
    assert (calls, found.done) == ([(Verb.LOCK, "a", "")], False)  # for its owner would start it
    found, calls = asked([vm(lock="bob: why")], moves, progress, {"a": 60.0}, others)
    assert (calls, found.done) == ([], True)
    assert found.left == {"a": "a: it is running on h2, but Nova does not know that"}
    assert asked([vm()], moves, progress, {"a": 60.0})[1] == [(Verb.EVACUATE, "a", "")]


@pytest.mark.parametrize(("moves", "progress"), [FAILED_THERE, MOVED_ALIVE])
@pytest.mark.parametrize("others", [Others(frozenset(), {}), with_host(vms=(UNSEEN,))])
def test_nobody_knows_what_a_silent_host_runs(moves, progress, others):
    found, calls = asked([vm()], moves, progress, {"a": 60.0}, others)
    assert (calls, found.done) == ([], False)
    assert "no heartbeat" in asked([vm()], moves, progress, {"a": 601.0}, others)[0].left["a"]
    dead = Others(frozenset({"h2"}), {})
    assert asked([vm()], moves, progress, {"a": 60.0}, dead)[1] == [(Verb.EVACUATE, "a", "")]


def test_who_finds_no_place_starts_with_its_own_host():
    first, _ = asked([vm(), vm("off", VmState.STOPPED)])
    assert first.restart == ("a",)
    vms = [vm(state=VmState.ERROR), vm("off", VmState.ERROR)]
    moves = [move(name="a", state=MoveState.FAILED), move(10, "off", state=MoveState.FAILED)]
    refused = asked(vms, moves, first)[0]
    assert not refused.done
    back, later = replace(NOBODY, home=True), {"a": 9.0, "off": 9.0}
    last, calls = asked(vms, moves, refused, later, back)
    assert last.done
    assert not calls
    assert last.left["off"].endswith("it was shut off, and no other host accepts it")
    assert not asked(vms, [move(), moves[1]], first, later, back)[0].done  # one is under way
    assert take(last, HostFacts(DOWN, tuple(vms)), is_open=False).progress.restart == ("a",)


def leaving(progress, facts, waited):
    trips = list(evacuations(progress, facts, waited, NOBODY))
    return leave(progress, facts.service, trips, "why", lease(vms=("c",)))


def test_vms_leave_alive_one_by_one():
    facts = HostFacts(SERVES, (vm(), vm("b")))
    first = leaving(BEGUN, facts, {})
    assert [call.verb for call in first.calls] == [Verb.DISABLE]
    disabled = Service("7", "h1", up=True, beat="2", forced_down=False, enabled=False)
    second = leaving(BEGUN, HostFacts(disabled, facts.vms), {})
    assert [(call.verb, call.subject) for call in second.calls] == [(Verb.MIGRATE, "a")]
    moving = HostFacts(disabled, facts.vms, (move(live=True),))
    assert not leaving(made(second), moving, {"a": 5.0}).calls
    failed = HostFacts(disabled, facts.vms, (move(live=True, state=MoveState.FAILED),))
    third = leaving(made(second), failed, {"a": 5.0})
    assert [call.subject for call in third.calls] == ["b"]
    assert leaving(BEGUN, HostFacts(disabled, (vm("off", VmState.STOPPED),)), {}).progress.done
    runs_on = leaving(BEGUN, HostFacts(disabled, (vm("c", VmState.ERROR),)), {})
    assert (runs_on.progress.done, runs_on.calls) == (False, ())


def test_nothing_is_evacuated_without_a_proof():
    assert not plan(task(Stage.EVACUATING), BEGUN, HostFacts(DOWN, (vm(),)), {}).calls


def test_only_vms_that_cannot_write_leave_a_host_that_may_be_alive():
    ids = [f"70a599e0-31e7-49b7-b260-00000000000{number}" for number in (1, 2)]
    facts = HostFacts(DOWN, tuple(vm(each) for each in ids))
    alive = replace(task(Stage.EVACUATING, is_open=False), cut_off=frozenset({"000000000001"}))
    found = plan(alive, BEGUN, facts, {})
    assert [call.subject for call in found.calls] == ids[:1]
    assert "1 wait for proof that the host is dead" in found.progress.said
    assert not found.progress.done
    dead = plan(replace(alive, proven=True), BEGUN, facts, {})
    assert [call.subject for call in dead.calls] == ids
    assert plan(replace(alive, cut_off=frozenset()), BEGUN, facts, {}).calls == ()


def test_a_vm_that_fits_nowhere_for_a_week_is_still_retried():
    _, calls = asked([vm()], [move(state=FAILED)], tried(2000, failed=True), {"a": 601.0})
    assert [call[:2] for call in calls] == [(Verb.EVACUATE, "a")]
