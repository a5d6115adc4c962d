"""What Galera's files say, also when they are cut short."""

from __future__ import annotations

import json

import pytest

from galera_bootstrap import facts
from galera_bootstrap.facts import (
    NOBODY,
    Data,
    History,
    NodeFacts,
    Position,
    SavedState,
    Server,
    View,
)

ID = "3b5c1a2e-0000-11f0-8d2a-aabbccddeeff"


def test_the_last_recovered_position_counts() -> None:
    line = "2026-12-01  1:02:03 0 [Note] WSREP: Recovered position: {}\n"
    said = line.format(f"{ID}:5") + "noise\n" + line.format(f"{ID.upper()}:90710,7-77-90658")
    assert facts.recovered(said.encode()) == Position(ID, 90710)
    assert facts.recovered(b"[ERROR] Aborting") is None
    nowhere = facts.recovered(line.format(f"{NOBODY}:-1").encode())
    assert nowhere is not None
    assert not nowhere.known


def test_a_saved_state() -> None:
    text = f"# GALERA saved state\nversion: 2.1\nuuid:    {ID}\nseqno:   -1\nsafe_to_bootstrap: 1"
    assert facts.saved_state(text + "   \n\0\0\0") == SavedState(ID, -1, True)
    assert facts.saved_state(text[:60]) is None
    assert facts.saved_state("") is None


def test_a_saved_view() -> None:
    text = (
        "my_uuid: a-1\n#vwbeg\nview_id: 3 b-2 7\nbootstrap: 0\n"
        "member: b-2 0\nmember: a-1 0\n#vwend\n"
    )
    assert facts.saved_view(text) == View("3 b-2 7", "a-1", ("a-1", "b-2"))
    assert facts.saved_view(text.replace("#vwend", "")) is None
    assert facts.saved_view("") is None


def test_records_come_back_as_they_were() -> None:
    view = View("3 b 7", "a", ("a", "b"))
    node = NodeFacts(Server.PRIMARY, Data.WHOLE, Position(ID, 7), 3, True, view, ("n1", "n2"))
    assert facts.load_facts(facts.dump(node)) == node
    history = History(4, ID, (1, 7), "n2", 4, ("n2", "n1"))
    assert facts.load_history(facts.dump(history)) == history


def test_records_of_other_versions() -> None:
    node = NodeFacts(Server.DOWN, Data.EMPTY)
    body = json.loads(facts.dump(node))
    assert facts.load_facts(json.dumps({**body, "of_a_newer_bob": 1}).encode()) == node
    with pytest.raises(facts.Unreadable, match="newer version"):
        facts.load_facts(json.dumps({**body, "schema": 2}).encode())
    for torn in (b"", b"{", b"[]", b'{"schema": 1}', json.dumps({**body, "server": "?"}).encode()):
        with pytest.raises(facts.Unreadable):
            facts.load_facts(torn)
    with pytest.raises(facts.Unreadable):
        facts.load_history(b'{"schema": 1, "epoch": 3}')


def test_an_epoch_that_never_started_ends_no_older_one() -> None:
    history = History(1, ID, (0,), "n1").begin("n3", 155).begin("n2", 154)
    assert (history.end_of(2), history.end_of(1)) == (154, 154)


def test_where_epochs_end() -> None:
    history = History(1, ID, (0,), "n1").begin("n2", 9).begin("n3", 20)
    assert (history.epoch, history.seed, history.start) == (3, "n3", 20)
    assert (history.end_of(2), history.end_of(1)) == (20, 9)
    for number in range(200):
        history = history.begin("n1", 20 + number)
    assert history.end_of(2) == -1
    assert len(history.starts) == facts.EPOCHS_KEPT
