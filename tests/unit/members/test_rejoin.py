"""A host that is there, while Nomad stays without its agent."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from bob.errors import NotYet
from bob.members.duties import rejoin
from bob.members.duties.rejoin import PATIENCE
from bob.members.operations.rejoin import Rejoin
from bob.operations.duty import Submit
from bob.operations.record import Request
from bob.state.view import MAINTENANCE, ClusterView
from tests.unit.services.node_agents import Agents
from tests.unit.services.service_world import World

REQUEST = Request("rejoin", "n4")
DOWN = "down"


@pytest.fixture
def world() -> World:
    world = World()
    world.fleet.set_status("n4", DOWN)
    return world


def specs(first: ClusterView, later: ClusterView, seconds: float) -> list[Request]:
    memory: dict[str, Any] = {}
    assert not rejoin.DUTY.decide(first, 0.0, memory)
    found = rejoin.DUTY.decide(later, seconds, memory)
    return [action.request for action in found if isinstance(action, Submit)]


def test_who_is_missed_for_long_starts_anew(world: World) -> None:
    view = world.view()
    assert specs(view, view, PATIENCE - 1) == []
    assert specs(view, view, PATIENCE) == [REQUEST]
    forgotten = {name: node for name, node in view.nodes.items() if name != "n4"}
    assert specs(view, replace(view, nodes=forgotten), PATIENCE) == [REQUEST]


def test_they_take_turns(world: World) -> None:
    world.fleet.set_status("n2", DOWN)
    view, memory = world.view(), dict[str, Any]()
    assert not rejoin.DUTY.decide(view, 0.0, memory)
    found = [rejoin.DUTY.decide(view, PATIENCE + second, memory) for second in range(3)]
    assert [[action.request.target for action in each if isinstance(action, Submit)]
            for each in found] == [["n2"], ["n4"], []]  # fmt: skip
    assert not rejoin.DUTY.decide(replace(view, held={"rejoin": "op"}), 3 * PATIENCE, memory)


def test_who_is_off_or_in_somebodys_hands_is_left_alone(world: World) -> None:
    view = world.view()
    maintained = {**view.specs, "n4": view.specs["n4"].model_copy(update={"state": MAINTENANCE})}
    for other in (
        replace(view, members={}),
        replace(view, specs=maintained),
        replace(view, held={"node/n4": "op"}),
        replace(view, nomad_known=False),
    ):
        assert specs(other, other, PATIENCE) == []
    with pytest.raises(NotYet, match="op is working on n4"):
        Rejoin().check(REQUEST, replace(view, held={"node/n4": "op"}))


def test_its_agent_restarts_and_is_heard(world: World) -> None:
    agents = Agents(world)
    agents.begins = lambda node, args: world.fleet.set_status(node, "ready")
    assert world.carry_out(Rejoin(), REQUEST).state == "done"
    assert Rejoin().done(REQUEST, world.view()) == "Nomad gets heartbeats from n4"
