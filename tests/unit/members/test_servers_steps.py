"""Servers that come and leave without harm to a raft, whatever their nodes do."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any, cast

import pytest

from bob.clients.api import AutopilotHealth, Operator, Quorum, RaftConfiguration
from bob.clients.http import Refused, Unreachable
from bob.errors import Temporary
from bob.keys import CLUSTER_KEY, FACTS, OPERATIONS, TASKS
from bob.members.servers import configure, settle
from bob.members.servers.join import Join, Vote
from bob.members.servers.retire import Retire, hand_over, leave
from bob.operations.kind import kind_of
from bob.operations.record import Operation, Request, State
from bob.operations.step import Need, OperationContext, Step, records_of
from bob.operations.tasks import Task, TaskState
from bob.provision.resolver import Resolver
from bob.state.cluster_records import public_inventory
from bob.state.node_material import resolver_of
from bob.state.view import ClusterView
from bob.upkeep.recover.steps import stop_script
from bob.waiting import Clock, Deadline
from inventory import NetworkName
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.members.server_views import changed, cut_off, quorum, view


class Raft:
    """An operator of a raft of n1 to n3 that remembers what was asked of it."""

    def __init__(self, found: Quorum) -> None:
        self.found = found
        self.asked: list[str] = []
        self.lead_is_stuck = False

    def raft(self) -> RaftConfiguration:
        assert self.found.raft
        return self.found.raft

    def autopilot(self) -> AutopilotHealth:
        assert self.found.health
        return self.found.health

    def transfer_leadership(self, peer: str) -> None:
        if self.lead_is_stuck:
            raise Unreachable("503 connect: connection refused", sent=True)
        self.asked.append(f"lead {peer}")
        self.found = quorum(leader=peer.removeprefix("id-"))

    def remove_peer(self, peer: str) -> None:
        self.asked.append(f"remove {peer}")


def operator(found: Quorum) -> tuple[Raft, Operator]:
    made = Raft(found)
    return made, cast(Operator, made)


def deadline() -> Deadline:
    clock = SimClock()
    return Deadline(5.0, Clock(clock.now, clock.advance))


def test_a_leader_hands_over_to_a_healthy_voter() -> None:
    raft, asked = operator(quorum(sick=["n2"]))
    hand_over(asked, "n1", deadline())
    assert raft.asked == ["lead id-n3"]


def test_a_consul_without_leadership_transfer_holds_nothing_up(monkeypatch) -> None:
    def unknown(peer: str) -> None:
        raise Refused("404 page not found", status=404)

    raft, asked = operator(quorum())
    monkeypatch.setattr(raft, "transfer_leadership", unknown)
    hand_over(asked, "n1", deadline())
    leave(asked, "n1", "Consul mgmt")
    assert raft.asked == ["remove id-n1"]


def test_a_leader_that_cannot_be_replaced_on_request_may_leave_as_such() -> None:
    raft, asked = operator(quorum())
    raft.lead_is_stuck = True
    hand_over(asked, "n1", deadline())
    leave(asked, "n1", "Consul mgmt")
    assert raft.asked == ["remove id-n1"]


def test_who_does_not_lead_has_nothing_to_hand_over() -> None:
    raft, asked = operator(quorum())
    hand_over(asked, "n2", deadline())
    assert raft.asked == []


def test_nobody_can_take_over() -> None:
    _, asked = operator(quorum(sick=["n2", "n3"]))
    with pytest.raises(Temporary, match="no healthy server"):
        hand_over(asked, "n1", deadline())


@pytest.mark.parametrize(
    ("found", "removed"),
    [
        (quorum(), ["remove id-n3"]),
        (quorum(sick=["n3"]), ["remove id-n3"]),  # it is the lost one
        (quorum(("n1", "n2"), waiting=["n3"]), ["remove id-n3"]),
        (quorum(("n1", "n2")), []),  # it has left already
    ],
)
def test_a_peer_leaves(found: Quorum, removed: list[str]) -> None:
    raft, asked = operator(found)
    leave(asked, "n3", "Nomad")
    assert raft.asked == removed


def test_a_peer_stays_while_the_others_are_no_majority() -> None:
    raft, asked = operator(quorum(sick=["n2"]))
    with pytest.raises(Temporary, match="Nomad would lose its quorum if n3 left"):
        leave(asked, "n3", "Nomad")
    assert raft.asked == []


def test_agents_that_do_not_stop_are_killed() -> None:
    lines = stop_script(["consul-mgmt", "nomad"]).splitlines()
    assert lines[0].endswith("systemctl stop consul-mgmt nomad && exit 0")
    assert "-s KILL" in lines[1]


def replacing(found: ClusterView, *begun: str) -> OperationContext:
    """The replacement of n1 by n4, with the steps that have begun. Only the agent of n1 answers."""
    time = SimClock()
    consul = FakeConsul(ConsulState(time))

    def answer(seconds: float) -> None:
        time.advance(seconds)
        for entry in consul.kv.list(f"{TASKS}n1/"):
            done = Task.model_validate_json(entry.value).model_copy(
                update={"state": TaskState.DONE}
            )
            consul.kv.put(entry.key, done.model_dump_json())

    request = Request("replace-server", "n1", {"by": "n4"})
    steps = records_of(kind_of(request.kind).steps(request))
    operation = Operation(
        id="1", kind=request.kind, target="n1", scopes=("servers",), state=State.RUNNING,
        steps=tuple(s.model_copy(update={"attempts": int(s.name in begun)}) for s in steps),
    )  # fmt: skip
    consul.kv.put(OPERATIONS + operation.id, operation.model_dump_json())
    leader: Any = SimpleNamespace(
        leadership=lambda: SimpleNamespace(epoch=1), commit=lambda txn: txn.commit()
    )
    nomad: Any = None
    return OperationContext(
        networks={NetworkName.MGMT: consul}, nomad=nomad, leader=leader,
        clock=Clock(time.now, answer), operation=operation, say=lambda sentence: None,
        look=lambda *_: found,
    )  # fmt: skip


@pytest.mark.parametrize("step", [Join("n4"), Vote("n4")])
def test_a_new_server_that_is_lost_does_not_keep_the_old_one_from_leaving(
    step: Step[OperationContext],
) -> None:
    found = view(("n1", "n2", "n3", "n4"), down=["n4"])
    assert step.probe(replacing(found, "join", "vote")).need is Need.NEEDED
    assert step.probe(replacing(found, "join", "vote", "retire")).need is Need.DONE


def test_what_a_node_has_spoilt_stops_nobody() -> None:
    context = replacing(view())
    for key in (f"{TASKS}n2/1.join", f"{FACTS}n2"):
        context.consul.kv.put(key, "{}")
    context.tasks.start("n1", "join", "configure")
    states = {node: task.state for node, task in context.tasks.of_step("join").items()}
    assert states == {"n1": TaskState.PENDING, "n2": TaskState.FAILED}
    context.tasks.start("n2", "join", "configure")
    assert context.tasks.of_step("join")["n2"].state is TaskState.PENDING
    assert resolver_of(context.consul, "n2") == Resolver()


def test_an_agent_that_does_not_answer_holds_nobody_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(settle, "wanted_files", lambda *_: ())
    context, step = replacing(view(down=["n3", "n4", "n5"])), settle.Refresh("n1")
    assert step.probe(context).reason == "n1, n2 not updated yet"
    step.apply(context, Deadline(step.timeout, context.clock))
    assert step.probe(context).need is Need.DONE


def test_a_server_whose_nomad_does_not_start_is_not_waited_for_twice(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(configure, "wanted_files", lambda *_: ())
    monkeypatch.setattr(configure, "grant", lambda *_: None)
    servers = ("n2", "n3", "n4")
    found = changed(view(servers), nodes={})
    for failures, need, silent in ((0, Need.NEEDED, []), (1, Need.DONE, ["nomad"])):
        context = replacing(found, "join", "vote", "retire")
        context.nomad = without_gossip()
        context.operation = context.operation.model_copy(update={"failures": failures})
        context.consul.kv.put(CLUSTER_KEY, json.dumps(public_inventory(found.cluster)))
        assert Retire("n1").probe(context).need is need
        limit = Deadline(5.0, context.clock)
        configure.configure(context, "n1", servers, "retire", limit, forget_raft=True)
        assert context.tasks.of_step("retire")["n1"].args["unheard"] == silent


def test_a_server_that_is_cut_off_from_mgmt_leaves_where_it_is_lost() -> None:
    """On the other networks it goes on as one, and cannot be told."""
    for raft, need in ((quorum(), Need.NEEDED), (quorum(["n2", "n3", "n4"]), Need.DONE)):
        context = replacing(cut_off(view(), "n1", raft), "join", "vote", "retire")
        context.nomad = without_gossip()
        assert Retire("n1").probe(context).need is need


def without_gossip() -> Any:
    return SimpleNamespace(state=SimpleNamespace(servers=tuple))
