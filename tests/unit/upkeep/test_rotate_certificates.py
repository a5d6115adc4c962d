"""Every node gets new certificates: who was away gets them later, and the others not once more."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

import pytest

from bob.errors import Permanent
from bob.members.servers import configure
from bob.operations.duty import Submit
from bob.operations.record import Request, State
from bob.state.cluster_records import ClusterRecords
from bob.state.view import ClusterView
from bob.upkeep.duties.certificates import DUTY
from bob.upkeep.operations.rotate import KIND
from bob.upkeep.rotation import certificates, roll_out
from tests.unit.services.node_agents import Agents
from tests.unit.services.service_world import World

NODES = ("n1", "n2", "n3", "n4", "n5")
OLD_END, NEW_END = 1_800_900_000.0, 1_831_000_000.0
ALL = Request("rotate", "certificates")


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    for module in (configure, roll_out):
        monkeypatch.setattr(module, "wanted_files", lambda *_: ())
    monkeypatch.setattr(configure, "grant", lambda *_: None)
    monkeypatch.setattr(certificates, "earliest_end", lambda _: NEW_END)
    made = World(NODES)
    made.time.advance(60)
    made.consul.kv.put("bob/certificates", f'{{"until": {OLD_END}}}')
    return made


def rotate(
    world: World, request: Request, ident: str, away: Collection[str] = (), **agents_are: str
) -> set[str]:
    """The nodes whose agents got new certificates."""

    def look(*_: object) -> ClusterView:
        view = world.view()
        members = {net: {n: m for n, m in seen.items() if n not in away}
                   for net, seen in view.members.items()}  # fmt: skip
        noted = world.consul.kv.get("bob/certificates")
        assert noted
        return replace(view, members=members, certificates_until=noted.json()["until"])

    agents = Agents(world, **agents_are)
    engine = world.engine(KIND, request, ident)
    done = engine.run(ident, replace(world.context(request, ident), look=look))
    assert done.state is State.DONE
    return set().union(*agents.done)


def absent(world: World, names: Iterable[str] = NODES) -> dict[str, float]:
    specs = ClusterRecords(world.consul).nodes()
    ends = {name: specs[name].certificates_until for name in names}
    return {name: end for name, end in ends.items() if end is not None}


def test_who_was_away_is_remembered_until_it_has_new_ones(world: World) -> None:
    assert rotate(world, ALL, "op1", away={"n4", "n5"}) == {"n1", "n2", "n3"}
    assert absent(world) == {"n4": OLD_END, "n5": OLD_END}
    later = Request("rotate", "certificates", {"nodes": ["n4", "n5"]})
    assert rotate(world, later, "op2", away={"n5"}) == {"n4"}
    assert absent(world) == {"n5": OLD_END}
    assert rotate(world, ALL, "op3") == set(NODES)
    assert absent(world) == {}


def test_those_that_the_others_have_stay_when_one_comes_back(world: World) -> None:
    rotate(world, ALL, "op1", away={"n5"})
    world.consul.kv.put("bob/secret/pki/n1", "{}")
    rotate(world, Request("rotate", "certificates", {"nodes": ["n5"]}), "op2")
    assert world.consul.kv.get("bob/secret/pki/n1")


@pytest.mark.parametrize("fault", ["broken", "away"])
def test_a_client_whose_agent_fails_keeps_nobody_from_new_ones(world: World, fault: str) -> None:
    assert rotate(world, ALL, "op1", **{fault: "n4"}) | {"n4"} == set(NODES)
    assert absent(world) == {"n4": OLD_END}
    view = replace(world.view(), certificates_until=NEW_END)
    specs = [action.request for action in DUTY.decide(view, 0.0, {}) if isinstance(action, Submit)]
    assert specs == [Request("rotate", "certificates", {"nodes": ["n4"]})]


def test_a_server_whose_agent_fails_stops_the_rotation(world: World) -> None:
    with pytest.raises(Permanent, match="n3: it broke"):
        rotate(world, ALL, "op1", broken="n3")
