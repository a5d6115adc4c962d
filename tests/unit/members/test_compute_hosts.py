"""What a node takes along that compute HA looks after: its VMs, its records, its BMC's login."""

from __future__ import annotations

from dataclasses import replace

import pytest

from bob.daemon.codec import dump
from bob.errors import PreflightRefused
from bob.members.removal import judge
from bob.services.catalogue import Catalogue
from bob.state import bmc_accounts as accounts
from bob.state.cluster_records import ClusterRecords, compute_hosts
from bob.state.view import ComputeHost
from computeha.model import Isolation, Lease, Phase, Record, Stage, Times
from inventory import Node
from tests.fakes.fake_consul import FakeConsul
from tests.fakes.fake_consul_state import ConsulState
from tests.fakes.sim_clock import SimClock
from tests.unit.members.server_views import view

KEY = "bob/secret/parts/computeha/bmc"


@pytest.fixture
def consul() -> FakeConsul:
    return FakeConsul(ConsulState(SimClock()))


def lease(node: str, vms: int) -> Lease:
    return Lease(node, "1-a", 7, Phase.OPEN, 1, Times(), True, Isolation.FENCE, vms=("x",) * vms)


def test_leases_and_records_of_the_daemon_are_understood(consul: FakeConsul) -> None:
    for name, vms in (("n1", 3), ("n2", 5), ("n3", 0)):
        consul.kv.put(f"computeha/lease/{name}", dump(lease(name, vms)))
    consul.kv.put("computeha/hosts/n2", dump(Record("n2", Stage.FENCED)))
    consul.kv.put("computeha/hosts/n3", b"no JSON")
    found = compute_hosts(consul)
    assert found == {
        "n1": ComputeHost(3, "in service"),
        "n2": ComputeHost(5, "fenced"),
        "n3": ComputeHost(0, "in service", empty=True),
    }
    assert [name for name, host in found.items() if host.holds_vms] == ["n1"]


@pytest.mark.parametrize(
    ("host", "down", "says"),
    [
        (ComputeHost(2), [], "VMs are running on n4 (2)"),
        (ComputeHost(2), ["n4"], "have not been evacuated yet"),
        (ComputeHost(2, "evacuating"), ["n4"], "have not been evacuated yet"),
        (ComputeHost(0, "evacuating"), [], "have not been evacuated yet"),
        (ComputeHost(0, "fencing", empty=True), ["n4"], ""),
        (ComputeHost(2, "fenced"), ["n4"], ""),
        (ComputeHost(0), [], ""),
        (None, [], ""),
    ],
)
def test_vms_that_nobody_would_look_after_are_guarded(
    host: ComputeHost | None, down: list[str], says: str
) -> None:
    found = replace(view(down=down), compute={"n4": host} if host else {})
    guards = {guard.name: guard.reason for guard in judge.guards(found, "n4", Catalogue())}
    assert says in guards.pop("virtual-machines", "")
    assert set(guards) == ({"not-wiped"} if down else set())


def node(name: str, role: str = "compute", **bmc: object) -> Node:
    return Node.model_validate(
        {
            "name": name,
            "addresses": {"mgmt": "10.1.0.1"},
            "roles": [role],
            "bmc": {"address": "10.1.0.101", "user": "admin", "password_env": "HA_TEST"} | bmc,
        }
    )


def test_the_cluster_learns_logins_and_forgets_them(
    consul: FakeConsul, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HA_TEST", "geheim")
    records = ClusterRecords(consul, lambda txn: txn.commit())
    nodes = [node("n1"), node("n2", port=624), node("n3", role="storage")]
    found = accounts.wanted(nodes, {})
    accounts.remember(records, found)
    login = {"address": "10.1.0.101", "port": 623, "user": "admin", "password": "geheim"}
    assert accounts.known(consul) == {"n1": login, "n2": login | {"port": 624}}
    assert accounts.changed(found, accounts.known(consul)) == []
    assert accounts.changed(accounts.wanted([node("n1", user="ann")], found), found) == ["n1"]
    accounts.forget(records, "n1")
    assert set(accounts.known(consul)) == {"n2"}
    accounts.forget(records, "n2")
    assert consul.kv.get(KEY) is None
    accounts.forget(records, "n2")


def test_an_operator_without_the_password_keeps_what_the_cluster_has(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("HA_TEST", "geheim")
    before = accounts.wanted([node("n1")], {})
    monkeypatch.delenv("HA_TEST")
    assert accounts.unreadable([node("n1")]) == {"n1": "environment variable HA_TEST is not set"}
    assert accounts.wanted([node("n1")], before) == before
    for other in ({}, accounts.wanted([node("n1", password_env=None, password="x")], {})):
        with pytest.raises(PreflightRefused, match="n1: environment variable HA_TEST is not set"):
            accounts.wanted([node("n1", user="ann")], other)
