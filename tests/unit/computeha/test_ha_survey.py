"""The matrix, the storm, who is looked at twice, and what records want done."""

from __future__ import annotations

from dataclasses import replace

import pytest

from computeha.config import Action, Limits, Rules, combinations, matrix
from computeha.fencing import Power, Reading
from computeha.leader.decide import effects
from computeha.leader.evaluate import Entered, Memory, evaluate
from computeha.leader.network_state import LATE_SECONDS, POLL_SECONDS
from computeha.leader.situation import Snapshot, storm
from computeha.model import Command, Isolation, Link, Own, Phase, Record, Stage
from tests.unit.computeha.ha_samples import (
    NETWORKS,
    NOW,
    OBSERVERS,
    case,
    heard,
    record,
    sightings,
    verdict,
)

RULES = Rules(matrix(NETWORKS, {}))
HOSTS = ("h1", "h2", "h3")


def links(row: str) -> dict[str, Link]:
    return dict(zip(NETWORKS, (Link(word) for word in row.split()), strict=True))


@pytest.mark.parametrize(
    ("row", "action"),
    [
        ("up up up", Action.NONE),
        ("down up up", Action.ALERT),
        ("up down up", Action.FENCE),
        ("up up down", Action.MIGRATE),
        ("down down up", Action.FENCE),
        ("down up down", Action.FENCE),
        ("up down down", Action.FENCE),
        ("down down down", Action.FENCE),
        ("up unknown up", Action.NONE),
        ("down down unknown", Action.NONE),
    ],
)
def test_the_default_matrix(row, action):
    assert RULES.matrix.action(links(row)) is action


def test_a_matrix_of_an_operator():
    rows = {" ".join(row): "alert" for row in combinations(("mgmt", "storage"))}
    found = matrix(("mgmt", "storage"), rows | {"up down": "fence"})
    assert found.action({"mgmt": Link.UP, "storage": Link.DOWN}) is Action.FENCE
    assert found.action({"mgmt": Link.DOWN, "storage": Link.DOWN}) is Action.ALERT


@pytest.mark.parametrize(
    ("lost", "total", "limits", "calm"),
    [
        ({"h1"}, 10, Limits(), True),
        ({"h1", "h2"}, 10, Limits(), False),
        ({"h2"}, 10, Limits(), False),
        ({"h1", "h2"}, 10, Limits(hosts=2), True),
        ({"h1"}, 2, Limits(), True),
        ({"h1"}, 1, Limits(), False),  # nowhere to go
        ({"h1", "h2", "h3"}, 5, Limits(hosts=5, percent=50), False),
    ],
)
def test_storm(lost, total, limits, calm):
    assert (storm("h1", lost, total, limits) == "") == calm


def test_a_storm_names_a_few():
    lost = [f"h{number}" for number in range(100)]
    assert storm("h0", lost, 200, Limits()) == (
        "100 of 200 hosts are down (with h1, h2, h3, 96 more): fencing is suspended"
    )


def snapshot(hosts=None, records=None, seen=None, **changed):
    return Snapshot(
        now=NOW, at=0.0, hosts=HOSTS, observers=OBSERVERS,
        records=records or {},
        heard={host: heard(node=host) for host in HOSTS} | (hosts or {}),
        seen={each.sighting.observer: each for each in seen or sightings()},
        read=dict.fromkeys(NETWORKS, NOW), **changed,
    )  # fmt: skip


@pytest.mark.parametrize(
    ("known", "found"),
    [
        ({}, set()),
        ({"hosts": {"h1": heard(age=1.8)}}, {"h1"}),
        ({"hosts": {"h1": heard(phase=Phase.FENCED)}}, {"h1"}),
        ({"records": {"h2": Record("h2", Stage.FENCED)}}, {"h2"}),
        ({"records": {"h2": Record("h2", held="why")}}, {"h2"}),
        ({"seen": sightings({name: ["h3"] for name in OBSERVERS})}, {"h3"}),
    ],
)
def test_who_is_looked_at_twice(known, found):
    assert set(evaluate(snapshot(**known), RULES, Memory())[0]) == found


def test_a_host_whose_bmc_says_off_is_down_for_certain():
    off = {"h1": Reading(Power.OFF, NOW - 0.1, own=True)}
    cases, _ = evaluate(snapshot({"h1": heard(age=2.5)}, readings=off), RULES, Memory())
    assert (cases["h1"].host_state.action, cases["h1"].host_state.certain) == (Action.FENCE, True)


@pytest.mark.parametrize(
    ("age", "members", "action"),
    [
        (301.0, ("h2", "h3"), Action.FENCE),
        (299.0, ("h2", "h3"), Action.NONE),  # it may still boot
        (301.0, HOSTS, Action.NONE),  # only its computeha is lost
    ],
)
def test_a_host_that_never_returns_from_a_power_cut_is_down(age, members, action):
    """Gossip has forgotten it, so nobody calls it failed."""
    silent = {"h1": heard(age=age, isolation=Isolation.KEEP)}
    cases, _ = evaluate(snapshot(silent, seen=sightings(hosts=members)), RULES, Memory())
    assert cases["h1"].host_state.action is action


def test_a_verdict_keeps_its_beginning():
    lost = sightings({name: ["h3"] for name in OBSERVERS})
    known = snapshot({"h3": heard(age=9.0)}, seen=lost)
    _, memory = evaluate(known, RULES, Memory())
    later = Snapshot(**{name: getattr(known, name) for name in Snapshot.__dataclass_fields__}
                     | {"now": NOW + 2.0})  # fmt: skip
    assert evaluate(later, RULES, memory)[0]["h3"].host_state.since == NOW


def test_a_host_counts_as_unwell_only_since_somebody_could_see_it():
    """A dead switch says nothing of the hosts behind it."""
    silent = {"h1": heard(links=dict.fromkeys(NETWORKS, Own.SILENT))}
    blind = snapshot(silent, seen=sightings(own=dict.fromkeys(OBSERVERS, Own.CUT)))
    cases, memory = evaluate(blind, RULES, Memory())
    assert cases["h1"].host_state.blind
    seeing = replace(snapshot(silent), now=NOW + 1.0)
    found = evaluate(seeing, RULES, memory)[0]["h1"].host_state
    assert (found.blind, found.links, found.since) == (False, (Link.UNKNOWN,) * 3, NOW + 1.0)


def test_hosts_in_maintenance_and_those_dealt_with_do_not_count_as_lost():
    cut = dict.fromkeys(NETWORKS, Own.CUT)
    lost = {"h1": heard(links=cut), "h2": heard(node="h2", links=cut)}
    assert evaluate(snapshot(lost), RULES, Memory())[0]["h1"].storm
    assert not evaluate(snapshot(lost, away=frozenset({"h2"})), RULES, Memory())[0]["h1"].storm
    done = {"h2": Record("h2", Stage.FENCED, at=-200.0)}
    assert not evaluate(snapshot(lost, records=done), RULES, Memory())[0]["h1"].storm


def test_a_clock_that_was_set_back_makes_no_storm_of_hours():
    """What was dealt with then lies in the future now: it counts from when we saw it on."""
    cut = dict.fromkeys(NETWORKS, Own.CUT)
    ahead = snapshot({"h1": heard(links=cut)}, {"h2": Record("h2", Stage.FENCED, at=7200.0)})
    cases, memory = evaluate(ahead, RULES, Memory())
    assert cases["h1"].storm
    seen = replace(memory.entered["h2"], moment=NOW - RULES.limits.window)
    memory = replace(memory, entered={**memory.entered, "h2": seen})
    assert not evaluate(ahead, RULES, memory)[0]["h1"].storm


@pytest.mark.parametrize(
    ("stage", "listed", "wish"),
    [
        (Stage.FENCING, False, Command.FENCE),
        (Stage.EVACUATING, False, Command.FENCE),
        (Stage.FENCED, True, Command.FENCE),
        (Stage.UNFENCING, False, None),  # not before it is known what has to start there
        (Stage.UNFENCING, True, Command.OPEN),
        (Stage.IN_SERVICE, True, Command.OPEN),
        (Stage.MIGRATING, True, None),
    ],
)
def test_orders(stage, listed, wish):
    found = effects(case(record=record(stage=stage)), listed, None, NOW, 3.0).order
    assert (found.wish if found else None) is wish


@pytest.mark.parametrize(
    ("stage", "off", "proof", "reading", "power"),
    [
        (Stage.FENCING, False, "", None, None),
        (Stage.FENCING, True, "", None, Power.OFF),
        (Stage.FENCING, True, "dead", None, None),
        (Stage.EVACUATING, True, "dead", None, None),
        (Stage.FENCED, True, "", Power.OFF, Power.ON),
        (Stage.FENCED, True, "", Power.ON, None),
        (Stage.FENCED, False, "", Power.OFF, None),  # somebody else has switched it off
        (Stage.UNFENCING, True, "", Power.OFF, Power.ON),
    ],
)
def test_what_a_bmc_is_told(stage, off, proof, reading, power):
    known = case(record=record(stage=stage, switched_off=off), proof=proof, host_state=verdict())
    said = Reading(reading, NOW, own=True) if reading else None
    assert effects(known, False, said, NOW, 3.0).power is power


def test_nobody_switches_a_host_on_while_a_person_works_on_it():
    known = case(record=record(stage=Stage.FENCED, switched_off=True), away=True)
    assert effects(known, False, Reading(Power.OFF, NOW, own=True), NOW, 3.0).power is None


def test_who_was_switched_off_before_may_obey_first():
    known = case(record=record(switched_off=True), entered=NOW - 2.0, host_state=verdict())
    assert effects(known, False, None, NOW, 3.0).power is None


def test_what_was_decided_before_a_storm_waits_for_its_end():
    known = case(record=record(switched_off=True), storm="2 of 3 hosts", host_state=verdict())
    assert effects(known, False, None, NOW, 3.0).power is None


def test_a_host_that_is_off_was_so_before_its_bmc_said_it():
    """Its loss counts from when all that were lost with it would be late, too."""
    snapshot = Snapshot(
        now=NOW, at=0.0, hosts=("h1",), observers=OBSERVERS, records={}, seen={}, read={},
        heard={"h1": heard(age=3.0)}, readings={"h1": Reading(Power.OFF, NOW - 0.5, own=True)},
    )  # fmt: skip
    cases, _ = evaluate(snapshot, RULES, Memory())
    assert cases["h1"].host_state.since == pytest.approx(NOW - 3.0 + POLL_SECONDS + LATE_SECONDS)


def test_an_order_is_as_old_as_its_number():
    """A proof that was read after the order holds in every stage of it."""
    first = Entered.of(record(stage=Stage.FENCING), None, 1.0)
    second = Entered.of(record(stage=Stage.EVACUATING), first, 2.0)
    assert (second.moment, second.ordered) == (2.0, 1.0)
    assert Entered.of(record(stage=Stage.EVACUATING), second, 3.0) is second
    assert Entered.of(record(stage=Stage.UNFENCING, number=6), second, 4.0).ordered == 4.0


@pytest.mark.parametrize(
    ("changed", "action"),
    [
        ({}, Action.FENCE),
        ({"armed": False}, Action.NONE),  # its daemon may have been stopped
        ({"isolation": Isolation.KEEP}, Action.NONE),
    ],
)
def test_whose_leases_nobody_takes_has_killed_its_vms_though_gossip_goes_on(changed, action):
    cases, _ = evaluate(snapshot({"h1": heard(age=29.0, **changed)}), RULES, Memory())
    assert cases["h1"].host_state.action is action


def test_two_hosts_that_are_lost_while_they_are_opened_have_a_common_cause():
    records = {host: Record(host, Stage.UNFENCING, 1) for host in ("h1", "h2")}
    silent = {host: heard(node=host, age=9.0, phase=Phase.FENCED) for host in records}
    lost = sightings({name: ["h1", "h2"] for name in OBSERVERS})
    cases, _ = evaluate(snapshot(silent, records, lost), RULES, Memory())
    assert all("fencing is suspended" in cases[host].storm for host in records)
    well = {host: heard(node=host, phase=Phase.FENCED) for host in records}
    cases, _ = evaluate(snapshot(well, records), RULES, Memory())
    assert {cases[host].storm for host in records} == {""}
