"""One host, from stage to stage."""

from __future__ import annotations

from dataclasses import replace

import pytest

from computeha.config import Action, Patience
from computeha.fencing import Power
from computeha.leader.decide import SILENT, decide, effects, order, restarts
from computeha.leader.situation import Asked
from computeha.model import Isolation, Link, Phase, Record, Stage
from tests.unit.computeha.ha_samples import NOW, case, heard, record, verdict

PATIENCE = Patience()  # confirm 3, gather 1, hold 10, migrate 600
AT = 5000.0
LOST = (Link.UP, Link.DOWN, Link.UP)
FENCED = heard(phase=Phase.FENCED, number=5)
MIGRATING, DONE = record(stage=Stage.MIGRATING), record(stage=Stage.FENCED)


def after(**known):
    return decide(case(**known), NOW, AT, 7, PATIENCE)


def bad(action=Action.FENCE, for_seconds=5.0, certain=False):
    return verdict(action, NOW - for_seconds, certain, LOST)


def well(for_seconds=60.0):
    return verdict(since=NOW - for_seconds)


STEPS = [
    # what is known, the next stage
    ({}, Stage.IN_SERVICE),
    ({"state": bad()}, Stage.FENCING),
    ({"state": bad(for_seconds=2.9)}, Stage.IN_SERVICE),
    ({"state": bad(for_seconds=1.1, certain=True)}, Stage.FENCING),
    ({"state": bad(for_seconds=0.9, certain=True)}, Stage.IN_SERVICE),
    ({"state": bad(), "storm": "too many"}, Stage.IN_SERVICE),
    ({"state": bad(), "away": True}, Stage.IN_SERVICE),
    ({"state": bad(), "heard": None}, Stage.IN_SERVICE),  # nobody knows what runs there
    ({"state": bad(Action.ALERT)}, Stage.IN_SERVICE),
    ({"state": bad(Action.MIGRATE)}, Stage.MIGRATING),
    ({"heard": FENCED}, Stage.UNFENCING),  # it has just started
    ({"heard": FENCED, "state": bad(Action.ALERT, 5.0)}, Stage.IN_SERVICE),
    ({"heard": FENCED, "state": bad(Action.ALERT, 11.0)}, Stage.FENCING),
    ({"heard": FENCED, "state": bad(Action.ALERT, 11.0), "away": True}, Stage.IN_SERVICE),
    ({"heard": FENCED, "state": replace(bad(Action.NONE, 60.0), blind=True)}, Stage.IN_SERVICE),
    ({"heard": FENCED, "state": bad(Action.MIGRATE)}, Stage.FENCING),  # its VMs are dead
    ({"asked": Asked(fence=True, by="ops"), "storm": "too many"}, Stage.FENCING),
    ({"record": MIGRATING, "state": bad(Action.MIGRATE), "entered": NOW - 60}, Stage.MIGRATING),
    ({"record": MIGRATING, "state": well()}, Stage.UNFENCING),
    ({"record": MIGRATING, "state": bad(Action.MIGRATE)}, Stage.FENCING),  # it took too long
    ({"record": MIGRATING, "state": bad(Action.MIGRATE), "away": True}, Stage.MIGRATING),
    ({"record": MIGRATING, "state": bad(Action.MIGRATE), "evacuated": True}, Stage.MIGRATING),
    ({"record": MIGRATING, "state": bad(Action.MIGRATE), "entered": NOW - 60, "heard": FENCED},
     Stage.FENCING),  # it has fenced itself meanwhile
    ({"record": MIGRATING, "state": bad(Action.ALERT, 11.0), "heard": FENCED}, Stage.FENCING),
    ({"record": record(), "state": bad()}, Stage.FENCING),
    ({"record": record(), "state": bad(), "proof": "dead"}, Stage.EVACUATING),
    ({"record": record(), "state": bad(), "proof": "dead", "storm": "many"}, Stage.FENCING),
    ({"record": record(), "state": well(), "proof": "dead", "storm": "many", "heard": FENCED},
     Stage.UNFENCING),  # its VMs start where they were
    ({"record": record(stage=Stage.EVACUATING), "heard": FENCED}, Stage.EVACUATING),
    ({"record": record(stage=Stage.EVACUATING), "heard": FENCED, "evacuated": True}, Stage.FENCED),
    ({"record": DONE, "heard": FENCED, "state": well(9.0)}, Stage.FENCED),
    ({"record": DONE, "heard": FENCED, "state": well(11.0)}, Stage.FENCED),  # one more VM moves
    ({"record": DONE, "heard": FENCED, "state": well(11.0), "evacuated": True}, Stage.UNFENCING),
    ({"record": DONE, "heard": FENCED, "state": bad()}, Stage.FENCED),
    ({"record": record(stage=Stage.FENCED, manual=True), "heard": FENCED}, Stage.FENCED),
    ({"record": record(stage=Stage.FENCED, manual=True), "heard": FENCED,
      "evacuated": True, "asked": Asked(fence=False, by="ops")}, Stage.UNFENCING),
    ({"record": record(stage=Stage.FENCED, fences=(AT, AT, AT)), "heard": FENCED}, Stage.FENCED),
    ({"record": record(stage=Stage.UNFENCING)}, Stage.UNFENCING),
    ({"record": record(stage=Stage.UNFENCING), "evacuated": True}, Stage.IN_SERVICE),
    ({"record": record(stage=Stage.UNFENCING), "state": bad()}, Stage.FENCING),
    ({"record": record(stage=Stage.UNFENCING), "state": bad(Action.ALERT, 11.0),
      "heard": heard(phase=Phase.FENCED, number=5)}, Stage.FENCING),  # it fell again
]  # fmt: skip


@pytest.mark.parametrize(("known", "stage"), STEPS)
def test_the_next_stage(known, stage):
    assert after(**known).stage is stage


def test_an_order_is_above_all_that_host_and_cluster_remember():
    found = after(host_state=bad(), heard=heard(number=9, boot_id="b3"))
    assert (found.number, found.boot_id, found.epoch, found.at) == (10, "b3", 7, AT)
    assert found.fences == (AT,)
    assert after(record=Record("h1", number=20), host_state=bad()).number == 21


def test_nothing_changes_without_a_reason():
    known = record(stage=Stage.EVACUATING)
    assert after(record=known, heard=FENCED) is known


def test_who_does_not_answer_is_switched_off_after_a_while():
    known = {"record": record(), "state": bad()}
    assert not after(**known, entered=NOW - 2.0).switched_off
    assert after(**known, entered=NOW - 4.0).switched_off


def test_a_host_that_fell_again_while_it_was_opened_gets_a_new_order():
    opened = record(stage=Stage.UNFENCING, number=6)
    assert after(record=opened, heard=heard(phase=Phase.FENCED, number=5)).number == 6
    assert after(record=opened, heard=heard(phase=Phase.FENCED, number=6)).number == 7
    assert after(record=opened, heard=heard(phase=Phase.FENCED, number=0, boot_id="b2")).number == 7


@pytest.mark.parametrize("stage", [Stage.FENCING, Stage.EVACUATING, Stage.FENCED])
def test_a_record_from_a_backup_does_not_count(stage):
    """The host is open by a later order than that of the record."""
    found = after(record=record(stage=stage), heard=heard(number=8), proof="dead")
    assert (found.stage, found.number) == (Stage.UNFENCING, 9)


def test_a_person_who_fences_has_to_open_again():
    found = after(asked=Asked(fence=True, by="ops"))
    assert found.manual
    assert "requested by ops" in found.reason
    assert after(record=record(), asked=Asked(fence=True, by="ops")).manual


def test_a_person_may_make_sure_that_a_host_is_dead():
    asked = Asked(fence=True, by="ops", dead=True)
    assert after(asked=asked, heard=None).confirmed == "ops"
    assert after(record=record(), asked=asked).confirmed == "ops"
    assert (
        after(
            record=replace(DONE, confirmed="ops"), heard=FENCED, host_state=well(), evacuated=True
        ).confirmed
        == ""
    )


def test_what_a_person_fences_is_no_flapping():
    assert after(asked=Asked(fence=True, by="ops")).fences == ()


def test_who_fails_often_is_emptied_for_longer_each_time():
    """A loose plug would have its VMs move all the time."""
    moving = {"state": bad(Action.MIGRATE)}
    assert after(**moving).fences == (AT,)
    assert after(record=after(**moving), host_state=well(11.0)).stage is Stage.UNFENCING
    often = replace(MIGRATING, fences=(AT - 60, AT - 30, AT))
    assert after(record=often, host_state=well(29.0)).stage is Stage.MIGRATING
    assert after(record=often, host_state=well(31.0)).stage is Stage.UNFENCING


def test_old_fences_are_forgotten():
    known = Record("h1", fences=(AT - 3700, AT - 60))
    assert after(record=known, host_state=bad()).fences == (AT - 60, AT)


def test_who_keeps_its_vms_when_it_is_alone_finds_no_order_to_kill_them():
    alone = replace(bad(), links=(Link.DOWN,) * 3)
    keeps = {"isolation": Isolation.KEEP, "boot_id": "b1"}
    found = after(host_state=alone, heard=heard(age=20.0, **keeps))
    assert (found.stage, found.unheard) == (Stage.FENCING, True)
    assert order(found, listed=False) is None
    back = after(record=found, heard=heard(**keeps), entered=NOW - 9.0)
    assert (back.stage, back.fences) == (Stage.UNFENCING, ())
    told = after(host_state=bad(), heard=heard(**keeps))
    assert order(told, listed=False) is not None
    by_hand = after(record=found, asked=Asked(fence=True, by="ops"), heard=heard(age=20.0, **keeps))
    assert order(by_hand, listed=False) is not None


def test_nobody_is_switched_off_during_a_storm():
    known = {
        "record": record(),
        "state": bad(),
        "storm": "2 of 3 hosts",
        "entered": NOW - 60.0,
    }
    assert not after(**known).switched_off
    assert after(**known | {"record": record(manual=True)}).switched_off


def test_a_pause_ends_no_storm():
    """It would look as if no other host was lost."""
    known = {"record": record(), "state": bad(), "away": True, "entered": NOW - 60.0}
    assert not after(**known).switched_off
    assert after(**known, proof="dead").stage is Stage.FENCING
    by_hand = known | {"record": record(manual=True)}
    assert after(**by_hand).switched_off
    assert after(**by_hand, proof="dead").stage is Stage.EVACUATING


def test_a_daemon_that_was_stopped_is_missed():
    silent = after(heard=heard(age=31.0), host_state=well())
    assert (silent.stage, silent.held) == (Stage.IN_SERVICE, SILENT)
    assert after(record=silent, heard=heard(), host_state=well()).held == ""
    assert after(heard=heard(age=31.0), host_state=well(), away=True).held == ""


def test_who_was_told_to_go_off_is_switched_on_until_it_serves():
    """Its BMC may obey only after the host was found well."""
    told = record(switched_off=True)
    back = after(record=told, heard=FENCED, host_state=well(), proof="dead", storm="too many")
    assert (back.stage, back.switched_off) == (Stage.UNFENCING, True)
    assert not after(record=back, heard=heard(), host_state=well(), evacuated=True).switched_off


ADDRESS = ("10.0.0.1",)
SHUT_OUT = record(stage=Stage.FENCED, blocked=ADDRESS)


def test_ceph_is_to_refuse_who_does_not_answer_as_soon_as_a_bmc_would_switch_it_off():
    known = {"record": record(unheard=True), "state": bad(), "heard": heard(8)}
    known["ceph_addresses"] = ADDRESS
    assert after(**known, entered=NOW - 2.9).blocked == ()
    assert after(**known, entered=NOW - 2.9).unheard
    assert after(**known, entered=NOW - 3).blocked == ADDRESS
    assert not after(**known, entered=NOW - 3).unheard, "an order has to await it now"
    assert after(**known, entered=NOW - 3, storm="many").blocked == ()


def test_vms_start_elsewhere_when_ceph_refuses_the_old_ones_and_the_fence_goes_on():
    known = {"record": record(blocked=ADDRESS), "state": bad(), "cut_off": "refused"}
    assert after(**known, storm="many").stage is Stage.FENCING
    found = after(**known)
    assert (found.stage, found.proof, found.cut_off) == (Stage.EVACUATING, "refused", True)
    told = effects(case(record=replace(found, switched_off=True)), True, None, NOW, 3.0)
    assert (told.power, told.ask) == (Power.OFF, True)
    dead = after(record=found, state=bad(), cut_off="refused", proof="it is off")
    assert (dead.stage, dead.proof, dead.cut_off) == (Stage.EVACUATING, "it is off", False)


def test_an_address_that_the_host_gets_later_is_refused_too():
    found = after(record=replace(SHUT_OUT, cut_off=True), ceph_addresses=("10.0.0.9",))
    assert found.blocked == ("10.0.0.1", "10.0.0.9")


def test_a_host_that_ceph_refuses_is_opened_only_after_a_new_boot():
    known = {"record": SHUT_OUT, "state": well(), "evacuated": True}
    closed = after(**known, heard=FENCED, freed=True)
    assert (closed.stage, closed.blocked) == (Stage.FENCED, ADDRESS)
    anew = heard(phase=Phase.FENCED, boot_id="b2")
    assert after(**known, heard=anew).blocked == ADDRESS, "Ceph has not said that it is free"
    free = after(**known, heard=anew, freed=True)
    assert free.blocked == ()
    assert after(**known | {"record": free}, heard=anew).stage is Stage.UNFENCING


@pytest.mark.parametrize(
    ("changed", "restarts_now"),
    [
        ({}, True),
        ({"spared": False}, False),  # a server or another host is missing
        ({"storm": "many"}, False),
        ({"away": True}, False),
        ({"evacuated": False}, False),
        ({"state": well(9.0)}, False),
        ({"state": bad()}, False),
        ({"heard": heard(phase=Phase.FENCED, boot_id="b2")}, False),
        ({"record": replace(SHUT_OUT, blocked=())}, False),
        ({"record": replace(SHUT_OUT, manual=True)}, False),
        ({"record": replace(SHUT_OUT, manual=True), "asked": Asked(False, "ops")}, True),
    ],
)
def test_a_host_that_ceph_refuses_restarts_when_nobody_needs_it(changed, restarts_now):
    known = {"record": SHUT_OUT, "state": well(), "evacuated": True, "spared": True}
    assert restarts(case(**known | {"heard": FENCED} | changed), NOW, PATIENCE) is restarts_now


def test_a_host_that_serves_is_closed_when_ceph_refuses_it_for_no_known_reason():
    serves = {"state": well(), "heard": heard(), "shut_out": ADDRESS}
    assert after(**serves).stage is Stage.FENCING
    assert after(record=Record("h1", stage=Stage.UNFENCING), **serves).stage is Stage.FENCING


def test_a_host_that_ceph_refuses_for_no_known_reason_is_closed_first():
    waits = {"state": well(), "heard": FENCED, "shut_out": ADDRESS}
    found = after(**waits)
    assert found.stage is Stage.FENCING
    assert after(record=found, **waits).blocked == ADDRESS
