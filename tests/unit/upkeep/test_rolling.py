"""Agents restart server by server, then clients in groups, and never while a server is unwell."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from typing import Any

import pytest

from bob.errors import BobError, DeadlinePassed
from bob.members.servers import configure
from bob.members.servers.rolling import GROUP, Rolling
from bob.operations.record import Request
from bob.operations.step import OperationContext, Step
from bob.state.view import ClusterView
from bob.upkeep.rotation import roll_out
from bob.upkeep.rotation.absence import ABSENT_NODES
from bob.upkeep.rotation.roll_out import RollOut
from bob.upkeep.rotation.tokens import ToEverybody
from bob.upkeep.upgrade.steps import ActivateBob, ActivateNomad
from bob.waiting import Deadline
from inventory import NetworkName
from tests.unit.services.node_agents import Agents
from tests.unit.services.service_world import World

NODES = tuple(f"n{number}" for number in range(1, 12))
CLIENTS = [{"n4", "n5", "n6", "n7", "n8"}, {"n9", "n10", "n11"}]
PROGRAMS = {"programs": {"nomad": "/new/nomad", "bob-agent": "/new/bob"}}


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    for module in (configure, roll_out):
        monkeypatch.setattr(module, "wanted_files", lambda *_: ())
    monkeypatch.setattr(configure, "grant", lambda *_: None)
    made = World(NODES)
    made.time.advance(60)  # every server has been stable for long enough
    return made


def context_of(world: World, **params: Any) -> OperationContext:
    made = world.context(Request("upgrade", "c1", params))
    world.store_running(made.operation)
    return made


def without(world: World, away: Collection[str]) -> Callable[..., ClusterView]:
    """Looks at the cluster in which gossip does not know these nodes."""

    def look(*_: object) -> ClusterView:
        view = world.view()
        members = {net: {n: m for n, m in seen.items() if n not in away}
                   for net, seen in view.members.items()}  # fmt: skip
        return replace(view, members=members)

    return look


def carry_out(step: Step[OperationContext], context: OperationContext) -> None:
    step.apply(context, Deadline(step.timeout, context.clock))


@pytest.mark.parametrize("step", [RollOut(), ActivateNomad()], ids=["roll-out", "upgrade"])
def test_servers_go_one_by_one_the_leader_last_then_clients_in_groups(
    world: World, step: Rolling
) -> None:
    agents, context = Agents(world), context_of(world, **PROGRAMS)
    assert "n2" in step.lack(context, context.view())
    carry_out(step, context)
    assert agents.done == [{"n2"}, {"n3"}, {"n1"}, *CLIENTS]
    assert step.lack(context, context.view()) == ""
    assert all(len(group) <= GROUP for group in agents.done)


def test_another_leader_goes_on_with_those_that_are_left(world: World) -> None:
    first, context = Agents(world, broken="n3"), context_of(world, **PROGRAMS)
    with pytest.raises(BobError, match="n3: it broke"):
        carry_out(ActivateNomad(), context)
    assert first.done == [{"n2"}, {"n3"}], "nobody is touched after the first that fails"
    second = Agents(world)
    again = context.operation.model_copy(update={"failures": 1})
    carry_out(ActivateNomad(), replace(context, operation=again, clock=world.clock))
    assert second.done == [{"n3"}, {"n1"}, *CLIENTS]


def test_a_new_bob_proves_that_it_runs(world: World) -> None:
    agents, context = Agents(world), context_of(world, **PROGRAMS)
    carry_out(ActivateBob(), context)
    assert agents.done[:4] == [{"n2"}, {"n2"}, {"n3"}, {"n3"}]
    assert agents.asked[0]["programs"] == {"bob-agent": "/new/bob"}
    assert [bool(args.get("look")) for args in agents.asked[:2]] == [False, True]


def test_a_node_that_is_dead_is_left_out(world: World) -> None:
    agents = Agents(world)
    carry_out(ActivateNomad(), replace(context_of(world, **PROGRAMS), look=without(world, {"n7"})))
    assert "n7" not in [node for group in agents.done for node in group]


@pytest.mark.parametrize("step", [RollOut(), ActivateNomad()], ids=["roll-out", "upgrade"])
def test_nobody_waits_for_an_agent_whose_network_does_not_hear_it(
    world: World, step: Rolling
) -> None:
    def look(*_: object) -> ClusterView:
        members = world.view().members[NetworkName.MGMT]
        storage = {name: member for name, member in members.items() if name not in ("n2", "n7")}
        return replace(
            world.view(), members={NetworkName.MGMT: members, NetworkName.STORAGE: storage}
        )

    agents, unheard = Agents(world), {}
    agents.begins = lambda node, args: unheard.update({node: args["unheard"]})
    carry_out(step, replace(context_of(world, **PROGRAMS), look=look))
    assert set(unheard) == set(NODES)
    found = {node: units for node, units in unheard.items() if units}
    assert found == {"n2": ["consul-storage"], "n7": ["consul-storage"]}


def test_a_node_that_came_too_late_for_the_programs_is_left_out(world: World) -> None:
    context = context_of(world, **PROGRAMS, nodes=[name for name in NODES if name != "n7"])
    found = ActivateNomad().nodes(context, context.view())
    assert [name for name in NODES if name not in found] == ["n7"]


def test_tokens_are_brought_to_a_node_that_comes_back_or_was_given_up(world: World) -> None:
    away = {"n7"}
    look = without(world, away)
    agents, context = Agents(world), replace(context_of(world, **PROGRAMS), look=look)
    with pytest.raises(DeadlinePassed, match="every node up"):
        carry_out(ToEverybody(), context)
    assert agents.done == []
    assert "waiting: n7 down: it would be locked out" in world.said
    given_up = context.operation.model_copy(update={"accepted": (ABSENT_NODES,)})
    carry_out(ToEverybody(), replace(context, operation=given_up, clock=world.clock))
    assert "n7" in ToEverybody().lack(context, context.view())
    away.clear()
    carry_out(ToEverybody(), replace(context, clock=world.clock))
    assert agents.done[-1] == {"n7"}
    assert ToEverybody().lack(context, context.view()) == ""


def test_no_server_is_touched_while_another_one_is_unwell(world: World) -> None:
    def look(*_: object) -> ClusterView:
        view = world.view()
        assert view.nomad.health is not None
        servers = tuple(replace(s, healthy=s.name != "n3") for s in view.nomad.health.servers)
        return replace(
            view, nomad=replace(view.nomad, health=replace(view.nomad.health, servers=servers))
        )

    agents, context = Agents(world), replace(context_of(world, **PROGRAMS), look=look)
    with pytest.raises(DeadlinePassed, match="every server healthy"):
        carry_out(RollOut(), context)
    assert agents.done == []
    assert "waiting: n3 is not healthy in Nomad" in world.said
