"""What is told of the database, and when a person may decide whose data is right."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from bob.database.state import RECORDS, Database, look, refusal
from bob.errors import PreflightRefused, UsageError
from bob.keys import SERVICES
from galera_bootstrap.facts import Data, History, NodeFacts, Position, Server, View, dump
from galera_bootstrap.situation import Situation
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock

ID = "11111111-0000-0000-0000-000000000000"
MEMBERS = ("n1", "n2", "n3")
HISTORY = History(4, ID, (0, 3, 5, 10), seed="n1", opened=4, writers=("n1",))
DOWN = NodeFacts(Server.DOWN, Data.WHOLE, Position(ID, 70), epoch=4, free=5 << 30, size=1 << 30)
RUNS = replace(DOWN, server=Server.PRIMARY, group=MEMBERS)
WRITER = replace(RUNS, writable=True)
EMPTY = NodeFacts(Server.DOWN, Data.EMPTY)


def made(history: History | None = HISTORY, accepted: str = "", **nodes: NodeFacts) -> Database:
    return Database(Situation(MEMBERS, nodes, history, accepted=accepted))


WELL = made(n1=WRITER, n2=RUNS, n3=RUNS)


def test_a_cluster_that_is_well() -> None:
    assert (WELL.writer, WELL.complaints()) == ("n1", ())
    assert [WELL.without(name) for name in MEMBERS] == ["", "", ""]
    assert [WELL.behind(name) for name in MEMBERS] == [0, 0, 0]


def test_what_may_fail_of_two() -> None:
    two = {"n1": replace(WRITER, group=("n1", "n2")), "n2": replace(RUNS, group=("n1", "n2"))}
    found = made(**two)
    assert found.complaints() == ("n3 is not reporting: its host or its instance is down",)
    assert found.without("n2") == "the database stops for about a minute"
    assert found.without("n1") == "the database stops until n1 is back"
    assert made(n1=replace(WRITER, group=("n1",))).without("n1").endswith("until n1 is back")
    known = {name: replace(each, view=View("v7", name, ("n1", "n2"))) for name, each in two.items()}
    assert made(**known).without("n1") == "the database stops for about a minute"


def test_who_waits_says_why() -> None:
    late = replace(DOWN, position=Position(ID, 50), note="the server exited with status 1")
    found = made(n2=late, n3=DOWN)
    assert found.writer == ""
    assert found.behind("n2") == 20
    assert found.complaints()[:2] == (
        "there is no writer",
        "n1 is not reporting: its host or its instance is down",
    )
    assert (
        "n1 may have newer data and is not reporting; the server exited with status 1"
        in found.complaints()[2]
    )


@pytest.mark.parametrize(
    ("database", "node", "told"),
    [
        (WELL, "n2", "the database is running on n1, n2, n3: no decision is needed"),
        (made(n1=DOWN, n2=DOWN, n3=DOWN), "n2", "n1 bootstraps automatically"),
        (made(n2=DOWN, n3=EMPTY), "n3", "n3 has no data"),
        (made(n1=EMPTY, n2=DOWN, n3=EMPTY), "n3", "n3 has no data"),
        (made(n2=EMPTY, n3=EMPTY), "n3", "n1 may have some but is not reporting"),
        (made(n2=DOWN), "n3", "n3 is not reporting"),
        (made(n1=replace(DOWN, server=Server.STARTING)), "n2", "n1 bootstraps automatically"),
        (replace(made(None), plain=("n1",)), "n1", "the only copy"),
    ],
)
def test_nobody_waits_for_a_person(database: Database, node: str, told: str) -> None:
    refused = refusal(database, node)
    assert isinstance(refused, PreflightRefused)
    assert told in refused.message


def test_a_person_may_decide() -> None:
    assert refusal(made(n2=DOWN), "n2") is None, "the writer never returns"
    waits = replace(DOWN, patience=900.0, view=View("v7", "n2", ("n1", "n2")))
    assert refusal(made(n2=waits), "n2") is None, "nobody has to wait that long"
    torn = replace(DOWN, data=Data.TORN)
    assert refusal(made(n1=torn, n2=torn, n3=EMPTY), "n1") is None, "all is damaged"
    assert refusal(made(n1=EMPTY, n2=EMPTY, n3=EMPTY), "n1") is None, "all is gone"
    unknown = refusal(WELL, "n9")
    assert isinstance(unknown, UsageError)
    assert unknown.cure == "The database nodes are: n1, n2, n3."


def test_what_consul_holds() -> None:
    consul = FakeConsul(ConsulState(SimClock()))
    with pytest.raises(UsageError, match="not deployed"):
        look(consul)
    consul.kv.put(f"{SERVICES}mariadb", json.dumps({"count": 3, "nodes": MEMBERS}))
    consul.kv.put(f"{RECORDS}nodes/n1", dump(WRITER))
    consul.kv.put(f"{RECORDS}nodes/n2", '{"schema": 9}')
    consul.kv.put(f"{RECORDS}history", dump(HISTORY))
    found = look(consul)
    assert found.members == MEMBERS
    assert found.writer == "n1"
    assert (
        "n2: the record was written by a newer version of Bob (9): upgrade this node"
        in found.complaints()
    )
