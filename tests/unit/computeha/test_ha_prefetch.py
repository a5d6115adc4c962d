"""The VM list is read during fencing, so that only the calls wait for the proof."""

from __future__ import annotations

from dataclasses import replace

import pytest

from computeha.evacuation.facts import HostFacts, Verb, VmState
from computeha.leader.nova_calls import PREFETCHED_SECONDS, Evacuator
from computeha.model import Stage
from tests.unit.computeha.evacuation_samples import SERVES, move, task, vm

FENCING = task(Stage.FENCING, is_open=False)
PROVEN = replace(task(Stage.EVACUATING, is_open=False), proven=True)


class Scene:
    """An evacuator that has read these facts during fencing."""

    def __init__(self, *vms, moves=()):
        self.facts, self.now = HostFacts(SERVES, vms, moves), 0.0
        self.asked, self.saved = [], []
        self.evacuator = Evacuator(self, self.saved.append, lambda: None, lambda: self.now)
        self.fencing = self.step(FENCING)

    def look(self, host):
        self.asked.append("look")
        return self.facts

    def do(self, call):
        self.asked.append(call.subject if call.verb is Verb.EVACUATE else call.verb)

    def step(self, given):
        self.asked = []
        self.evacuator.step(None, lambda: given)
        return self.asked


def test_fencing_only_reads():
    scene = Scene(vm())
    assert (scene.fencing, scene.step(FENCING), scene.saved) == (["look"], ["look"], [])


def test_running_vms_are_evacuated_without_another_look():
    scene = Scene(vm("a"), vm("off", VmState.STOPPED), vm("busy", task="powering-off"))
    assert scene.step(PROVEN) == [Verb.FORCE_DOWN, Verb.DISABLE, "a"]
    assert scene.step(PROVEN)[0] == "look"


@pytest.mark.parametrize("vms", [(), (vm(unfit="it has a local disk"),)])
def test_a_prefetched_list_never_ends_the_evacuation(vms):
    scene = Scene(*vms)
    scene.step(PROVEN)
    assert not any(each.done for each in scene.saved)
    scene.facts = replace(scene.facts, vms=(vm("arrived"),))
    assert "arrived" in scene.step(PROVEN)


def test_a_migration_under_way_needs_new_facts():
    assert Scene(vm("a"), vm("b"), moves=(move(name="b", live=True),)).step(PROVEN) == []


def test_an_old_list_is_read_again():
    scene = Scene(vm())
    scene.now += PREFETCHED_SECONDS + 0.1
    assert scene.step(PROVEN)[0] == "look"


def test_a_list_that_nova_was_slow_to_give_is_used():
    scene = Scene(vm())

    def slow(host):
        scene.now += 10 * PREFETCHED_SECONDS
        return scene.facts

    scene.look = slow
    scene.step(FENCING)
    del scene.look
    assert scene.step(PROVEN) == [Verb.FORCE_DOWN, Verb.DISABLE, "a"]


def test_the_list_of_another_order_is_read_again():
    later = replace(PROVEN, record=replace(PROVEN.record, number=7))
    assert Scene(vm()).step(later)[0] == "look"
