"""Who leads, and whom it asks.

A host that was taken out has kept the robot's token, and must not lead with it.
"""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from bob.agent import leading
from bob.agent.leading import Leading, may_lead
from inventory import NetworkName
from tests.fakes.fake_consul import FakeConsul, Fault
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.members.server_views import view


@pytest.mark.parametrize(
    ("keys", "may"),
    [
        (["bob/cluster", "bob/nodes/n1"], True),
        (["bob/cluster", "bob/nodes/n2"], False),
        ([], True),  # the cluster is being made
    ],
)
def test_only_nodes_of_the_cluster_lead(keys: list[str], may: bool) -> None:
    consul = FakeConsul(ConsulState(SimClock()))
    for key in keys:
        consul.txn().set(key, "{}").commit()
    assert may_lead(consul, "n1") is may


def test_who_cannot_ask_leaves_it_to_the_election() -> None:
    consul = FakeConsul(ConsulState(SimClock()))
    consul.line.faults = [Fault.UNREACHABLE]
    assert may_lead(consul, "n1")


def test_only_servers_are_asked_in_the_place_of_the_own_nomad(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    found, token = view(), SimpleNamespace(get_secret_value=lambda: "token")
    records = SimpleNamespace(
        cluster=lambda: found.cluster,
        nodes=lambda: found.specs,
        secrets=lambda: SimpleNamespace(nomad_management=token),
    )
    monkeypatch.setattr(leading, "ClusterRecords", lambda _: records)
    monkeypatch.setattr(leading.Nomad, "any", lambda urls, *_: urls)
    agent: Any = SimpleNamespace(_networks={NetworkName.MGMT: None})
    hosts = ("127.0.0.1", "10.101.0.11", "10.101.0.12", "10.101.0.13")
    assert Leading._nomad(agent) == [f"https://{host}:4646" for host in hosts]
