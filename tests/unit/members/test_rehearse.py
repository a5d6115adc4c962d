"""A host that fails on purpose: what is refused, and that it comes back whatever happens."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest
from ulid import ULID

from bob.errors import (
    BobError,
    GuardRefused,
    LockLost,
    NotYet,
    Permanent,
    PreflightRefused,
    ScopeHeld,
    Temporary,
    UsageError,
)
from bob.keys import REHEARSALS
from bob.members.operations.rehearse import Rehearse
from bob.members.rehearsal import evacuation, power
from bob.operations.engine import Engine
from bob.operations.record import Operation, Request, State
from bob.operations.step import OperationContext
from bob.operations.tasks import Tasks
from bob.state.view import MAINTENANCE, ClusterView, ComputeHost
from bob.waiting import Deadline
from tests.unit.services.service_world import Quiet, World

GUID = "a123456789abcdefa123456789abcd11"
LOGIN = {"address": "127.0.0.1", "port": 623, "user": "bob", "password": "word"}
OPERATION = str(ULID.from_timestamp(4e9))  # asked for a moment ago, as far as clocks can tell
REQUEST = Request("rehearse", "n2", {"seconds": 30, "by": "bmc", "login": "L1"})


class Bmc:
    """The BMC of n2. `silent` is how many questions it does not answer after it was told `off`."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.on, self.alive, self.guid = True, True, GUID
        self.orders: list[str] = []
        self.silent = 0

    def login(self, account: object) -> None: ...
    def close(self) -> None: ...

    def ask(self, question: str) -> str:
        if self.orders and self.silent:
            self.silent -= 1
            raise Temporary("the BMC does not answer")
        if question == "guid":
            return self.guid
        if question != "status":
            self.orders.append(question)
            self.on = question == "on"
            self.world.fleet.set_status("n2", "ready" if self.on else "down")
        return "on" if self.on else "off"


@pytest.fixture
def world() -> World:
    made = World()
    made.deploy("haproxy")
    made.consul.kv.put(f"{REHEARSALS}L1", json.dumps(LOGIN))
    return made


@pytest.fixture
def bmc(world: World, monkeypatch: pytest.MonkeyPatch) -> Bmc:
    made = Bmc(world)
    monkeypatch.setattr(power, "Session", lambda argv: made)
    monkeypatch.setattr(Tasks, "run", lambda *_, **__: {"guid": GUID, "why": ""})
    return made


def context(world: World) -> OperationContext:
    """As the robot makes it: with the record as it is when a leader takes it up."""
    return replace(world.context(REQUEST), operation=world.store.read(OPERATION)[0])


def run(world: World) -> Operation:
    engine = world.engine(Rehearse(world.catalogue), REQUEST, OPERATION)
    return engine.run(OPERATION, context(world))


def test_the_host_is_out_for_the_time_and_comes_back(world: World, bmc: Bmc) -> None:
    before = world.time.now()
    assert run(world).state is State.DONE
    assert bmc.orders == ["off", "on"]
    assert world.time.now() - before >= 30
    assert world.consul.kv.get(f"{REHEARSALS}L1") is None


def test_a_bmc_that_falls_silent_after_the_order_keeps_nobody_from_switching_on(
    world: World, bmc: Bmc
) -> None:
    bmc.silent = 200
    assert run(world).state is State.DONE
    assert bmc.orders[0] == "off" and bmc.on


@pytest.mark.parametrize("lost_at", ["off", "without", "on"])
def test_the_next_leader_brings_it_back(
    world: World, bmc: Bmc, monkeypatch: pytest.MonkeyPatch, lost_at: str
) -> None:
    """The host that is out may be the one whose agent led."""
    kind = Rehearse(world.catalogue)
    engine = world.engine(kind, REQUEST, OPERATION)
    ask, sleeps = bmc.ask, world.clock.sleep

    def dying(question: str) -> str:
        answer = ask(question)
        if question == lost_at:
            raise LockLost("this host has no power")
        return answer

    def tired(seconds: float) -> None:
        sleeps(seconds)
        if lost_at == "without" and not bmc.on:
            raise LockLost("another agent leads")

    monkeypatch.setattr(bmc, "ask", dying)
    first = context(world)
    first.clock = replace(world.clock, sleep=tired)
    monkeypatch.setattr(power, "BobError", Temporary)  # a lost lock passes every `except`
    with pytest.raises(LockLost):
        engine.run(OPERATION, first)
    monkeypatch.setattr(bmc, "ask", ask)
    following = Engine(world.store, kind.steps(REQUEST), Quiet(), world.clock)
    assert following.run(OPERATION, context(world)).state is State.DONE
    assert bmc.on and bmc.orders.count("off") == 1


def test_an_abort_brings_it_back(world: World, bmc: Bmc) -> None:
    engine = world.engine(Rehearse(world.catalogue), REQUEST, OPERATION)
    made = context(world)
    Rehearse(world.catalogue).steps(REQUEST)[0].apply(made, Deadline(60, world.clock))
    assert not bmc.on
    operation, version = world.store.read(OPERATION)
    world.store.write(operation.with_state(State.ABORTING), version)
    assert engine.abort(OPERATION, context(world)).state is State.ABORTED
    assert bmc.on and world.consul.kv.get(f"{REHEARSALS}L1") is None


def test_the_bmc_of_another_host_is_not_touched(world: World, bmc: Bmc) -> None:
    bmc.guid = GUID.replace("11", "22")
    with pytest.raises(Permanent, match="belongs to another host"):
        run(world)
    assert bmc.orders == []


def test_a_request_that_nobody_thinks_of_any_more_is_void(world: World, bmc: Bmc) -> None:
    old = str(ULID.from_timestamp(1.7e9))
    engine = world.engine(Rehearse(world.catalogue), REQUEST, old)
    late = replace(world.context(REQUEST), operation=world.store.read(old)[0])
    with pytest.raises(Permanent, match="the rehearsal may be unattended now") as refusal:
        engine.run(old, late)
    assert "bob op abort" in refusal.value.cure
    assert bmc.orders == []


def changed(view: ClusterView, **fields: Any) -> ClusterView:
    return replace(view, **fields)


def sick(view: ClusterView) -> ClusterView:
    nodes = {**view.nodes, "n3": replace(view.nodes["n3"], status="down")}
    return changed(view, nodes=nodes)


def resting(view: ClusterView) -> ClusterView:
    spec = view.specs["n2"].model_copy(update={"state": MAINTENANCE})
    return changed(view, specs={**view.specs, "n2": spec})


@pytest.mark.parametrize(
    ("make", "error", "code", "words"),
    [
        (lambda view: changed(view, held={"service/demo": "op9"}), ScopeHeld, 5, "op9"),
        (sick, GuardRefused, 6, "two hosts would be down"),
        (resting, PreflightRefused, 3, "maintenance"),
    ],
)
def test_it_is_refused_when_a_loss_would_do_harm(
    world: World, make: Any, error: type[BobError], code: int, words: str
) -> None:
    with pytest.raises(error, match=words) as refusal:
        Rehearse(world.catalogue).check(REQUEST, make(world.view()))
    assert refusal.value.exit_code == code


def test_an_unknown_host_is_refused(world: World) -> None:
    with pytest.raises(UsageError, match="no node 'n9'"):
        Rehearse(world.catalogue).check(Request("rehearse", "n9"), world.view())


def test_nobody_accepts_the_end_of_a_cluster_with_two_servers() -> None:
    world = World(("n1", "n2"))
    request = Request("rehearse", "n2", {}, ("quorum-loss",))
    with pytest.raises(GuardRefused, match="one of 2 servers"):
        Rehearse(world.catalogue).check(request, world.view())


@pytest.mark.parametrize(
    ("service", "wanted", "running", "reason"),
    [
        ("mariadb", 1, 1, "mariadb has its data only on n2"),
        ("redis", 3, 1, "redis has its data only on n2"),
        ("redis", 3, 2, "redis would run on 1 of 3 nodes"),
        ("redis", 3, 3, ""),
        ("registry", 2, 2, ""),  # each instance has everything
        ("registry", 3, 1, "registry has its data only on n2"),
        ("memcached", 1, 1, ""),  # it starts elsewhere
        ("glance", 1, 1, ""),  # its data is in Ceph
    ],
)
def test_data_that_would_be_away_is_accepted_by_name(
    world: World, service: str, wanted: int, running: int, reason: str
) -> None:
    view = world.view()
    job = view.jobs["haproxy"]
    instances = tuple(
        replace(job.allocations[0], node_id=view.nodes[name].id)
        for name in ("n2", "n3", "n4")[:running]
    )
    job = replace(job, id=service, name=service, allocations=instances)
    pinned = [] if service in ("glance", "memcached") else ["n2", "n3", "n4"][:wanted]
    view = changed(
        view, jobs={service: job}, services={service: {"count": wanted, "nodes": pinned}}
    )
    found = list(Rehearse(world.catalogue).guards(REQUEST, view))
    assert [guard.name for guard in found] == ["data"] * bool(reason)
    assert all(guard.reason.startswith(reason) for guard in found)


@pytest.mark.parametrize("stage", ["fencing", "evacuating", "fenced", "unfencing"])
def test_it_is_refused_until_another_host_is_back_in_service(world, stage):
    view, kind = world.context(REQUEST).view(), Rehearse(world.catalogue)
    kind.check(REQUEST, replace(view, held={}, compute={"n1": ComputeHost()}))
    with pytest.raises(NotYet, match=f"n1 .* {stage}"):
        kind.check(REQUEST, replace(view, held={}, compute={"n1": ComputeHost(stage=stage)}))


@pytest.mark.parametrize(("polls", "done"), [(3, True), (100, False)])
def test_the_evacuation_is_awaited_through_an_election(world, monkeypatch, polls, done):
    busy, over = ({"n2": ComputeHost(stage=each)} for each in ("evacuating", "fenced"))
    answers = Mock(side_effect=[Temporary("no leader"), *[busy] * polls, over])
    monkeypatch.setattr(evacuation, "compute_hosts", answers)
    limit = Deadline(60, world.context(REQUEST).clock)
    assert evacuation.await_evacuation(world.consul, "n2", limit) is done
