"""A node of a real cluster out of service and back, while its services go on."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.state.cluster_records import ClusterRecords
from tests.lab.harness import LONG, Lab, await_true

pytestmark = pytest.mark.nodes


@pytest.fixture(scope="module")
def services(cluster: Lab) -> Lab:
    cluster.bob("deploy", "demo", "--yes", "--cluster", cluster.sandbox.name)
    cluster.sound()
    return cluster


@pytest.fixture
def node(services: Lab, nomad: Nomad) -> Iterator[str]:
    """A node with an instance; it is in service again afterwards."""
    name = places(nomad, "demo")[0]
    yield name
    maintain(services, name, "--off")


def maintain(lab: Lab, *words: str, code: int = 0) -> dict[str, Any]:
    argv = ("maintain", *words, "--yes", "-o", "json", "--cluster", lab.sandbox.name)
    result = lab.bob(*argv, code=code)
    return {"error": result.stderr} if code else json.loads(result.stdout)


def places(nomad: Nomad, service: str) -> list[str]:
    found = nomad.state.allocations(service)
    return sorted(a.node_name for a in found if a.running and a.desired == "run")


def state_of(consul: Consul, nomad: Nomad, node: str) -> tuple[str, bool]:
    """What is wished of a node, and whether Nomad places instances there."""
    (found,) = [each for each in nomad.state.nodes() if each.name == node]
    return ClusterRecords(consul).nodes()[node].state, found.eligible


def test_instances_move_and_the_node_comes_back(
    services: Lab, consul: Consul, nomad: Nomad, node: str
) -> None:
    made = maintain(services, node)
    assert made["operation"]["state"] == "done"
    for service in ("demo", "haproxy"):
        assert node not in places(nomad, service)
        await_true(  # a replacement that is slow to start is not waited for
            lambda service=service: len(places(nomad, service)) == 2,
            what=f"two instances of {service}", deadline=LONG, interval=0.5,
        )  # fmt: skip
    assert state_of(consul, nomad, node) == ("maintenance", False)
    assert maintain(services, node)["operation"] is None
    maintain(services, node, "--off")
    assert state_of(consul, nomad, node) == ("member", True)
    services.sound()


@pytest.mark.full
def test_two_servers_of_three_are_not_taken_out_at_once(
    services: Lab, consul: Consul, nomad: Nomad, node: str
) -> None:
    maintain(services, node)
    other = next(each.name for each in services.sandbox.nodes if each.name != node)
    refused = maintain(services, other, code=6)["error"]
    assert f"{node} is in maintenance" in refused
    assert "--accept quorum-loss" in refused
    assert state_of(consul, nomad, other) == ("member", True)


def test_what_makes_no_sense_is_refused(services: Lab) -> None:
    assert "no node 'n9'" in maintain(services, "n9", code=2)["error"]
    assert "--deadline" in maintain(services, "n1", "--deadline", "soon", code=2)["error"]
    assert maintain(services, "n1", "--off")["operation"] is None


@pytest.mark.full
def test_a_dead_node_is_not_drained_and_its_instances_run_elsewhere(
    services: Lab, nomad: Nomad
) -> None:
    name, node = services.sandbox.name, places(nomad, "demo")[0]
    services.bob("sandbox", "fault", "power", node, "off", "--name", name)
    try:
        await_true(
            lambda: node not in {n.name for n in nomad.state.nodes() if n.ready},
            what="Nomad finds it down, or has forgotten it", deadline=LONG,
        )  # fmt: skip
        assert f"{node} is down" in maintain(services, node, code=3)["error"]
        await_true(
            lambda: len(set(places(nomad, "demo")) - {node}) == 2,
            what="its instances run elsewhere", deadline=LONG,
        )  # fmt: skip
    finally:
        services.bob("sandbox", "fault", "power", node, "on", "--name", name)
    services.sound()
