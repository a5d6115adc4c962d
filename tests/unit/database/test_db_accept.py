"""The operation that records a person's decision and waits for what the nodes make of it."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest

from bob.database.operations.db_accept import KIND, RecordEmpty
from bob.database.state import RECORDS, look
from bob.errors import DeadlinePassed, PreflightRefused, Temporary
from bob.keys import SERVICES
from bob.operations.record import Request, State
from bob.waiting import Deadline
from galera_bootstrap.facts import dump
from galera_bootstrap.situation import Do
from tests.unit.database.test_database_state import DOWN, EMPTY, HISTORY, MEMBERS, WRITER
from tests.unit.services.service_world import World

REQUEST = Request("db-accept", "n2", accepted=("data-loss",))
ANEW = Request("db-accept", "n2", {"empty": True}, ("data-loss",))


@pytest.fixture
def world() -> World:
    made = World()
    made.consul.kv.put(f"{SERVICES}mariadb", json.dumps({"count": 3, "nodes": MEMBERS}))
    made.consul.kv.put(f"{RECORDS}history", dump(HISTORY))
    made.consul.kv.put(f"{RECORDS}nodes/n2", dump(DOWN))
    return made


def test_it_is_done_when_the_database_takes_writes(world: World) -> None:
    def begin(_: float) -> None:
        entry = world.consul.kv.get(f"{RECORDS}accepted")
        if entry and entry.value == b"n2":
            world.consul.kv.put(f"{RECORDS}nodes/n1", dump(WRITER))

    advance = world.time.advance
    world.clock = type(world.clock)(
        now=world.time.now, sleep=lambda seconds: (advance(seconds), begin(seconds))[0]
    )
    assert world.carry_out(KIND, REQUEST).state is State.DONE


def test_it_is_refused_when_a_better_way_came_up_meanwhile(world: World) -> None:
    world.consul.kv.put(f"{RECORDS}nodes/n1", dump(DOWN))
    with pytest.raises(PreflightRefused, match="bootstraps automatically"):
        world.carry_out(KIND, REQUEST)
    assert world.consul.kv.get(f"{RECORDS}accepted") is None


def everything_is_gone(world: World) -> None:
    for name in MEMBERS:
        world.consul.kv.put(f"{RECORDS}nodes/{name}", dump(EMPTY))


def test_where_all_data_is_gone_one_node_makes_an_empty_database(world: World) -> None:
    everything_is_gone(world)
    assert {each.do for each in look(world.consul).decisions.values()} == {Do.ASK}
    context = world.context(ANEW)
    world.store_running(context.operation)
    RecordEmpty().apply(context, Deadline(10, world.clock))
    found = {name: each.do for name, each in look(world.consul).decisions.items()}
    assert found == {"n1": Do.WAIT, "n2": Do.FOUND, "n3": Do.WAIT}
    # A disk that was only not mounted: its data is used, not overwritten.
    world.consul.kv.put(f"{RECORDS}nodes/n3", dump(DOWN))
    found = {name: each.do for name, each in look(world.consul).decisions.items()}
    assert found == {"n1": Do.WAIT, "n2": Do.WAIT, "n3": Do.SEED}


@pytest.mark.parametrize("late", [False, True])
def test_no_empty_database_beside_data(world: World, late: bool) -> None:
    everything_is_gone(world)
    context, before = world.context(ANEW), world.consul.kv.get(f"{RECORDS}history")
    if late:  # it turns up while the record is written
        commit = context.leader.commit
        context.leader = SimpleNamespace(  # type: ignore[assignment]
            commit=lambda txn: (world.consul.kv.put(f"{RECORDS}nodes/n3", dump(DOWN)), commit(txn))[
                1
            ]
        )
    else:
        world.consul.kv.put(f"{RECORDS}nodes/n3", dump(DOWN))
    with pytest.raises(Temporary if late else PreflightRefused):
        RecordEmpty().apply(context, Deadline(10, world.clock))
    assert world.consul.kv.get(f"{RECORDS}history") == before


def test_what_an_empty_database_means_is_said_before(world: World) -> None:
    (guard,) = KIND.guards(ANEW, world.view())
    assert (guard.name, "would start empty" in guard.reason) == ("data-loss", True)
    for name in ("glance", "haproxy", "keystone"):
        world.consul.kv.put(f"{SERVICES}{name}", json.dumps({"count": 1}))
    (warning,) = KIND.warnings(ANEW, world.view())
    assert warning.endswith("(bob service restart): keystone, glance")


def test_a_decision_is_taken_back(world: World) -> None:
    engine = world.engine(KIND, REQUEST)
    with pytest.raises(DeadlinePassed, match="timed out after 900 s"):
        engine.run("op1", world.context(REQUEST))
    assert world.consul.kv.get(f"{RECORDS}accepted")
    assert engine.abort("op1", world.context(REQUEST)).state is State.ABORTED
    assert world.consul.kv.get(f"{RECORDS}accepted") is None
