"""Steps of `remove-node` on doubles: what a retry does again, and what an abort gives back."""

from __future__ import annotations

import json

import pytest

from bob.clients.consul import Txn, TxnResult
from bob.election import Leadership
from bob.errors import DeadlinePassed
from bob.keys import CLUSTER_KEY, HA_NOVA_LOGIN_KEY, NODES, OPERATIONS, TASKS
from bob.members.removal.steps import LeaveCloud, SeeNoVms, Wipe
from bob.operations.kind import kind_of
from bob.operations.record import Operation, State
from bob.operations.step import Need, OperationContext
from bob.operations.tasks import Task, TaskState
from bob.state.cluster_records import public_inventory
from bob.state.view import NodeSpec
from bob.waiting import Clock, Deadline
from inventory import NetworkName
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.fake_nomad import FakeNomad
from tests.fakes.fake_nomad_state import Fleet
from tests.fakes.fake_nova_api import a_server, a_service, fake_cloud
from tests.fakes.sim_clock import SimClock
from tests.unit.members.server_views import view


class Leader:
    def leadership(self) -> Leadership:
        return Leadership(epoch=7, session="session", valid_until=1e9)

    def commit(self, txn: Txn) -> TxnResult:
        return txn.commit()


def removal(state: str = "member") -> OperationContext:
    """The removal of n4, a client that was in this state."""
    time = SimClock()
    consul, fleet = FakeConsul(ConsulState(time)), Fleet(["n4"], time.now)
    fleet.host("n4").eligible = state == "member"
    operation = Operation(
        id="1", kind="remove-node", target="n4", scopes=("node/n4",), state=State.RUNNING
    )
    consul.kv.put(OPERATIONS + operation.id, operation.model_dump_json())
    consul.kv.put(CLUSTER_KEY, json.dumps(public_inventory(view().cluster)))
    consul.kv.put(f"{NODES}n4", NodeSpec(zone="a", state=state).model_dump_json())
    return OperationContext(
        networks={NetworkName.MGMT: consul}, nomad=FakeNomad(fleet), leader=Leader(),
        clock=Clock(time.now, time.advance), operation=operation, say=lambda sentence: None,
        look=lambda *_: view(),
    )  # fmt: skip


def deadline(context: OperationContext) -> Deadline:
    return Deadline(5.0, context.clock)


def test_a_wipe_that_never_began_is_asked_for_again_after_a_failure() -> None:
    context = removal()
    for failures, attempt in ((0, 1), (0, 1), (1, 2)):
        context.operation = context.operation.model_copy(update={"failures": failures})
        with pytest.raises(DeadlinePassed):
            Wipe().apply(context, deadline(context))
        entry = context.consul.kv.get(f"{TASKS}n4/1.wipe")
        assert entry
        task = Task.model_validate_json(entry.value)
        assert task.attempt == attempt
        said = task.model_copy(update={"state": TaskState.DONE})
        context.consul.kv.put(entry.key, said.model_dump_json())


def test_a_living_node_says_itself_that_no_virtual_machine_runs_there() -> None:
    context = removal()
    step = SeeNoVms()
    with pytest.raises(DeadlinePassed):
        step.apply(context, deadline(context))
    entry = context.consul.kv.get(f"{TASKS}n4/1.vms")
    assert entry
    task = Task.model_validate_json(entry.value)
    for state, need in ((TaskState.FAILED, Need.NEEDED), (TaskState.DONE, Need.DONE)):
        said = task.model_copy(update={"state": state})
        context.consul.kv.put(entry.key, said.model_dump_json())
        assert step.probe(context).need is need
    context.consul.kv.delete(entry.key)
    accepted = context.operation.model_copy(update={"accepted": ("virtual-machines",)})
    context.operation = accepted
    assert step.probe(context).need is Need.DONE


@pytest.mark.parametrize("state", ["member", "maintenance"])
def test_a_node_that_stays_after_all_is_what_it_was(state: str) -> None:
    context = removal(state)
    before = context.records.nodes(), context.nomad.state.nodes()
    steps = [step for step in kind_of("remove-node").steps(context.request) if not step.final]
    for step in steps[:2] * 2:
        step.apply(context, deadline(context))
    assert context.records.nodes()["n4"].state == "leaving"
    for step in reversed(steps):
        step.undo(context, deadline(context))
    assert (context.records.nodes(), context.nomad.state.nodes()) == before


def test_the_cloud_forgets_a_node_but_not_what_ran_on_it() -> None:
    context = removal()
    (entry,) = context.consul.kv.list(CLUSTER_KEY)
    document = entry.json()
    (node,) = (each for each in document["inventory"]["nodes"] if each["name"] == "n4")
    node["roles"] = ["compute"]
    context.consul.kv.put(CLUSTER_KEY, json.dumps(document))
    step = LeaveCloud()
    assert step.probe(context).need is Need.DONE  # nobody has stored a login
    with fake_cloud() as cloud:
        cloud.services = [a_service("n2"), a_service("n4")]
        cloud.servers = [a_server("web", "n4")]
        cloud.agents = [
            {"id": f"{kind}-{host}", "binary": f"neutron-{kind}-agent", "host": host}
            for host in ("n2", "n4")
            for kind in ("l3", "dhcp")
        ]
        context.consul.kv.put(HA_NOVA_LOGIN_KEY, json.dumps(cloud.login))
        assert step.probe(context).need is Need.NEEDED
        step.apply(context, deadline(context))
        assert step.probe(context).need is Need.DONE
        assert {agent["host"] for agent in cloud.agents} == {"n2"}
        assert [service["host"] for service in cloud.services] == ["n2", "n4"]
        cloud.servers.clear()
        assert step.probe(context).need is Need.NEEDED
        step.apply(context, deadline(context))
        assert [service["host"] for service in cloud.services] == ["n2"]
    assert step.probe(context).need is Need.DONE  # a cloud that is away holds nothing up
