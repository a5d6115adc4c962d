"""What a node is to be again when an operation about servers is taken back."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from bob.members.servers.role import RecordClient, RecordServer
from bob.operations.record import Operation
from bob.operations.step import records_of
from bob.state.cluster_records import ClusterRecords
from bob.state.view import CLIENT, SERVER, NodeSpec
from bob.waiting import Deadline
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock


@pytest.mark.parametrize("begun", [0, 1])
@pytest.mark.parametrize(
    ("step", "role", "other"),
    [(RecordServer("n4"), SERVER, CLIENT), (RecordClient("n4"), CLIENT, SERVER)],
)
def test_a_node_is_to_be_what_it_was_to_be_before(
    step: RecordServer | RecordClient, role: str, other: str, begun: int
) -> None:
    records = ClusterRecords(FakeConsul(ConsulState(SimClock())), lambda txn: txn.commit())
    records.set_node("n4", NodeSpec(role=role, zone="a"))
    stored = records_of([step])[0].model_copy(update={"attempts": begun})
    operation = Operation(id="1", kind="promote", target="n4", scopes=("servers",), steps=(stored,))
    context: Any = SimpleNamespace(records=records, operation=operation)
    step.undo(context, Deadline(5.0))
    assert records.nodes()["n4"].role == (other if begun else role)
