from dataclasses import replace

import pytest

from bob.monitoring.store.decide import (
    Backlog,
    Copy,
    Cursor,
    Facts,
    Progress,
    copied,
    missing,
    next_copy,
    observe,
)

SOUND = Progress(new=False, synced={"r": 6000.0})


def facts(reachable="bc", lag=0.0, **dropped):
    relay = Backlog("r", 0, 0, {name: Cursor(dropped.get(name, 0), lag) for name in "abc"})
    return Facts("a", 6500.0, [relay], {"b": SOUND, "c": SOUND}, frozenset(reachable))


def test_the_first_store_is_complete_at_once():
    alone = replace(facts(), peers={})
    assert missing(observe(Progress(), alone), alone, serving=False) == ""


def test_a_peer_that_has_not_noticed_its_own_gap_is_not_enough():
    seen = facts("b", a=5, b=5)
    known = observe(SOUND, seen)
    known = copied(known, next_copy(known, seen))
    assert missing(known, seen, serving=False) == "needs a full copy, and waits for c"
    assert next_copy(known, facts(a=5, b=5)) == Copy("c", enough=True)
    assert observe(known, replace(seen, peers={"b": SOUND})).copy_from == ()  # c was removed


def test_a_drop_during_a_copy_needs_another():
    known = copied(observe(SOUND, facts(a=5)), Copy("b", enough=True))
    assert not observe(known, facts(a=5)).copy_from
    assert observe(known, facts(a=6)).copy_from


def test_a_lost_relay_interrupts_no_reads():
    seen = replace(facts(), relays=[])
    known = observe(SOUND, seen)
    assert 0 < next_copy(known, seen).since < 6000
    assert missing(known, seen, serving=False)
    assert not missing(known, seen, serving=True)


@pytest.mark.parametrize(
    ("lag", "serving", "complete"),
    [(1, False, True), (9, False, False), (9, True, True), (60, True, False)],
)
def test_lag(lag, serving, complete):
    assert (missing(SOUND, facts(lag=lag), serving=serving) == "") is complete
