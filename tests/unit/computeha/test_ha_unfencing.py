"""A fenced host returns: its service is enabled again, and its VMs restart."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from bob.clients.http import Refused
from computeha.evacuation.facts import (
    HostFacts,
    MoveState,
    Progress,
    Service,
    Try,
    Verb,
    VmState,
)
from computeha.evacuation.plan import REFUSALS, plan
from computeha.leader.nova_calls import Evacuator
from tests.unit.computeha.evacuation_samples import (
    BEGUN,
    DOWN,
    FAILED,
    OVER,
    SERVES,
    made,
    move,
    take,
    task,
    tried,
    vm,
)


def test_a_host_comes_back_step_by_step():
    vms = (vm(), vm("off", VmState.STOPPED))
    listed = take(BEGUN, HostFacts(DOWN, vms), is_open=False).progress
    assert (listed.listed, listed.restart, listed.beat) == (True, ("a",), "1")
    assert not take(listed, HostFacts(DOWN, vms), is_open=False).calls
    assert not take(listed, HostFacts(DOWN, vms), is_open=True).calls  # no sign of life yet

    def heard(**changed: Any) -> Service:
        values = {"up": False, "beat": "2", "forced_down": True, "enabled": False} | changed
        return Service("7", "h1", reason="bob: x", **values)

    cleaning = HostFacts(heard(), vms, (move(state=MoveState.DONE),))
    assert not take(listed, cleaning, is_open=True).calls
    clean = HostFacts(heard(), vms, (move(state=MoveState.OVER),))
    assert [c.verb for c in take(listed, clean, is_open=True).calls] == [Verb.FORCE_UP]
    up = heard(up=True, forced_down=False)
    assert [c.verb for c in take(listed, HostFacts(up, vms), is_open=True).calls] == [Verb.ENABLE]
    serves = heard(up=True, forced_down=False, enabled=True)
    last = take(listed, HostFacts(serves, vms), is_open=True)
    assert [(c.verb, c.subject) for c in last.calls] == [(Verb.RESTART, "a")]
    assert not last.progress.done
    assert not take(made(last), HostFacts(serves, vms), is_open=True).calls  # it takes a moment
    assert take(made(last), HostFacts(serves, vms), is_open=True, runs=("a",)).progress.done


def test_all_that_ran_start_with_their_host():
    states = ("error", "stopped", "paused", "rescued", "resized", "other")
    vms = tuple(vm(name, VmState(name)) for name in states)
    found = take(BEGUN, HostFacts(DOWN, vms), is_open=False).progress
    assert found.restart == ("error",)
    assert set(found.left) == {"paused", "rescued", "resized"}


def test_a_vm_that_a_user_is_stopping_does_not_start_with_its_host():
    vms = vm("held", task="powering-off", stopping=True), vm("killed", task="powering-off")
    assert take(BEGUN, HostFacts(DOWN, vms), is_open=False).progress.restart == ("killed",)


def test_who_may_run_on_a_host_that_is_not_heard_does_not_start_with_its_own():
    facts = HostFacts(DOWN, (vm(state=VmState.ERROR, lock="bob: why"),), (move(state=FAILED),))
    alone = replace(task(is_open=False), leases={})
    found = plan(alone, tried(target="h2", failed=True), facts, {"a": 601.0}).progress
    assert (found.listed, found.restart) == (True, ())
    assert "no heartbeat" in found.left["a"]


def test_an_old_evacuation_on_the_books_is_told_of():
    """Nova closes one for each VM when nova-compute starts."""
    listed, serves = Progress("h1", 5, listed=True, beat="1"), replace(SERVES, beat="2")
    old = take(listed, HostFacts(serves, (), (move(),)), is_open=True).progress
    assert (old.done, "restart its nova-compute" in old.said) == (False, True)
    assert take(old, HostFacts(serves, (), (move(state=OVER),)), is_open=True).progress.done


def test_a_vm_that_is_back_starts_anew_when_such_a_record_is_closed():
    """nova-compute destroys it then, and its host may go on to tell for a moment that it runs."""
    progress = Progress("h1", 5, listed=True, beat="1", restart=("a",))
    serves, old, closed = replace(SERVES, beat="2"), (move(),), (move(state=OVER),)

    def then(progress, moves, runs, waited=0.0):
        facts = HostFacts(serves, (vm(),), moves)
        return plan(task(runs=runs), progress, facts, {"a": waited})

    progress = made(then(progress, old, ()))
    progress = then(progress, old, ("a",), 100.0).progress
    assert "restart its nova-compute" in progress.said
    progress = then(progress, closed, ("a",), 100.0).progress
    assert not progress.done
    assert not then(progress, closed, ("a",), 7.0).progress.done
    gone = then(progress, closed, (), 7.0)
    assert [(call.verb, call.subject) for call in gone.calls] == [(Verb.RESTART, "a")]
    assert then(made(gone), closed, ("a",), 1.0).progress.done
    assert then(progress, closed, ("a",), 9.0).progress.done  # it was spared


def test_a_vm_that_may_be_starting_elsewhere_is_waited_for():
    """Its evacuation was asked for, and forgotten: a backup was put back."""
    facts = HostFacts(DOWN, (vm(), vm("b")), (move(),))
    first = take(BEGUN, facts, is_open=False).progress
    assert not first.listed
    moved = take(first, HostFacts(DOWN, (vm("b"),), (move(state=MoveState.DONE),)), is_open=False)
    assert (moved.progress.listed, moved.progress.restart) == (True, ("b",))


def test_what_a_person_has_disabled_stays_disabled():
    disabled = Service("7", "h1", True, "2", forced_down=False, enabled=False, reason="broken fan")
    listed = Progress("h1", 5, listed=True, beat="1")
    found = take(listed, HostFacts(disabled), is_open=True)
    assert not found.calls


def test_vms_of_a_host_that_never_stopped_are_not_restarted():
    assert take(BEGUN, HostFacts(SERVES, (vm(),)), is_open=True).progress.restart == ()


def test_a_vm_that_had_not_started_when_its_host_was_lost_again_starts_now():
    """Not one that may be on its way: it starts where it goes."""
    vms = tuple(vm(name) for name in "abc")
    facts = HostFacts(SERVES, vms, (move(name="b"),))
    found = take(replace(BEGUN, restart=("a", "b")), facts, is_open=True)
    assert found.progress.restart == ("a",)


class Busy:
    """A Nova that refuses to start one of the VMs."""

    def look(self, host):
        serves = replace(SERVES, beat="2")
        return HostFacts(serves, (vm(), vm("b")))

    def do(self, call):
        if call.subject == "a":
            raise Refused("Cannot 'reboot' instance a while it is in another state", status=409)


def test_a_vm_that_nova_refuses_to_start_is_asked_for_again():
    kept = []
    worker = Evacuator(Busy(), kept.append, lambda: None, lambda: 0.0)
    listed = Progress("h1", 5, listed=True, restart=("a", "b"), beat="1")
    worker.step(listed, task)
    assert [kept[-1].tries[name].failed for name in "ab"] == [True, False]
    assert not kept[-1].done
    tired = replace(kept[-1], tries={"a": Try(REFUSALS, 0)})
    last = take(tired, Busy().look("h1"), is_open=True, runs=("b",)).progress
    assert last.done
    assert last.left == {"a": "a: Nova failed to start it"}


@pytest.mark.parametrize(
    ("state", "vm_task", "count", "resets"),
    [
        (VmState.ERROR, "reboot_started_hard", 4, True),
        (VmState.ERROR, "reboot_started_hard", 3, False),  # it may only be slow
        (VmState.ACTIVE, "reboot_started_hard", 4, False),  # nova-compute resumes that itself
        (VmState.ERROR, "rebuilding", 4, False),
    ],
)
def test_a_restart_that_a_power_loss_interrupted_is_reset(state, vm_task, count, resets):
    progress = replace(tried(count, failed=True), listed=True, restart=("a",), beat="1")
    facts = HostFacts(SERVES, (vm(state=state, task=vm_task),))
    found = plan(task(is_open=True), progress, facts, {"a": 301.0})
    assert [call.verb for call in found.calls] == [Verb.RESET] * resets + [Verb.RESTART]
