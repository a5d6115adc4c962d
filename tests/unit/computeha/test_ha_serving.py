"""The compute HA leader: its election, its modes, and the failures that it survives."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from bob import keys
from computeha.config import Mode
from computeha.leader.store import reason
from computeha.model import Member, Own, Stage
from tests.fakes.fake_consul import Fault
from tests.unit.computeha.serving_scene import (
    HOSTS,
    NETWORKS,
    SERVERS,
    Scene,
    Server,
    elect,
    leads,
    run,
)


@pytest.fixture
def scene() -> Scene:
    found = Scene()
    found.tick()
    return found


# Who leads


def test_a_server_that_is_worse_off_than_most_gives_up_the_lead(scene: Scene) -> None:
    first, second = Server(scene, "s1"), Server(scene, "s2")
    assert elect(scene, first) is first
    scene.own["s1"] = {"mgmt": Own.WELL, "storage": Own.CUT}
    scene.tick()
    assert not first.candidate.step()
    assert "storage" in first.candidate.unfit
    assert not leads(first)
    assert elect(scene, second) is second
    assert not first.candidate.step()
    scene.own["s1"] = scene.own["s2"]
    scene.tick()
    assert first.candidate.step() and not first.candidate.unfit


def test_where_nobody_is_well_anybody_may_lead(scene: Scene) -> None:
    for server in SERVERS:
        scene.own[server] = {"mgmt": Own.WELL, "storage": Own.SILENT}
    scene.tick()
    server = Server(scene, "s1")
    assert elect(scene, server) is server


def test_a_server_that_sees_few_others_does_not_take_part(scene: Scene) -> None:
    server = Server(scene, "s1")
    assert server.candidate.step()
    alone = {
        name: {"s1": Member.ALIVE, "s2": Member.FAILED, "s3": Member.FAILED} for name in NETWORKS
    }
    entry = scene.kv.get(keys.HA_SIGHTINGS + "s1")
    assert entry is not None
    body = entry.json() | {"seq": 999, "members": alone}
    scene.kv.put(keys.HA_SIGHTINGS + "s1", json.dumps(body))
    assert not server.candidate.step()
    assert "mgmt" in server.candidate.unfit


# What it does


def test_who_only_observes_writes_and_orders_nothing(scene: Scene) -> None:
    server = Server(scene, "s1", Mode.OBSERVE)
    elect(scene, server)
    for _ in range(20):
        scene.tick()
        server.candidate.step()
        server.leading.step()
    assert server.leading.held_epoch is not None and server.leading.held_epoch.loop.situations
    assert scene.kv.keys(keys.HA_HOSTS) == scene.kv.keys(keys.HA_ORDERS) == ()


def test_hosts_in_maintenance_are_left_alone_and_a_pause_counts_for_all(scene: Scene) -> None:
    server = Server(scene, "s1")
    elect(scene, server)

    def away() -> set[str]:
        for _ in range(3):
            scene.tick()
            server.leading.step()
        assert server.leading.held_epoch is not None
        return {
            host for host, case in server.leading.held_epoch.loop.situations.items() if case.away
        }

    scene.deaf = set(HOSTS)  # so that there is a case of each
    assert away() == set()
    scene.wish("h2", "maintenance")
    assert away() == {"h2"}
    scene.kv.put(keys.HA_PAUSE_KEY, json.dumps({"who": "ann@desk", "why": "new switches"}))
    assert away() == {"h1", "h2"}
    assert server.leading.paused == "paused by ann@desk: new switches"
    scene.kv.delete(keys.HA_PAUSE_KEY)
    assert away() == {"h2"}
    assert server.leading.paused == ""


@pytest.mark.parametrize("content", [b"", b"[]", b"{}", b'{"who": "ann"}'])
def test_a_pause_that_cannot_be_read_is_one(content: bytes) -> None:
    assert reason(content) == "paused by an operator"


# What it survives


def test_each_epoch_begins_anew(scene: Scene) -> None:
    server = Server(scene, "s1")
    elect(scene, server)
    server.leading.step()
    first = server.leading.held_epoch
    server.leading.step()
    assert server.leading.held_epoch is first is not None
    scene.states["mgmt"].end_session(server.elector.leadership().session)
    elect(scene, server)
    for _ in range(10):
        scene.tick()
        server.candidate.step()
        server.leading.step()
    second = server.leading.held_epoch
    assert second is not None and second.store.epoch == first.store.epoch + 1
    assert [desk.closed for desk in server.desks] == [True, False]


def test_a_host_that_is_switched_off_while_it_boots_has_the_bmc_it_had(scene: Scene) -> None:
    """Its first lease does not name the BMC yet, and no other one comes: who else could tell?"""
    server = Server(scene, SERVERS[0])
    host = HOSTS[0]
    elect(scene, server)
    server.leading.step()
    (desk,) = server.desks
    assert desk.guid(host) == f"guid-{host}"
    scene.leases[host] = replace(scene.leases[host], boot_id=f"2-{host}", bmc_guid="")
    scene.tick()
    server.leading.step()
    assert server.leading.held_epoch is not None
    lease = server.leading.held_epoch.store.lease(host)
    assert lease is not None and lease.bmc_guid == ""
    assert desk.guid(host) == f"guid-{host}"


def test_an_outage_of_consul_is_survived(scene: Scene) -> None:
    server = Server(scene, "s1")
    elect(scene, server)
    server.leading.step()
    mgmt = server.agents["mgmt"]
    for count in range(1, 12):
        mgmt.line.faults = [Fault.ANSWER_LOST] * count  # type: ignore[attr-defined]
        server.leading.step()
        mgmt.line.faults = []  # type: ignore[attr-defined]
        scene.tick()
        server.candidate.step()
    run(scene, server, lambda: scene.record("h1").stage is Stage.UNFENCING)


def test_a_dead_network_holds_nobody_up(scene: Scene) -> None:
    server = Server(scene, "s1")
    elect(scene, server)
    server.agents["storage"].line.faults = [Fault.UNREACHABLE] * 1000  # type: ignore[attr-defined]
    run(scene, server, lambda: scene.record("h1").stage is Stage.UNFENCING)
    left = len(server.agents["storage"].line.faults)  # type: ignore[attr-defined]
    for _ in range(12):  # six seconds
        scene.tick()
        server.leading.step()
    assert left - len(server.agents["storage"].line.faults) <= 3  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    ("key", "content"),
    [("bob/cluster", "{"), ("bob/cluster", '{"inventory": {}}'), ("bob/nodes/h1", "[]")],
)
def test_a_damaged_description_of_the_cluster_is_no_end(
    scene: Scene, key: str, content: str
) -> None:
    server = Server(scene, "s1")
    elect(scene, server)
    good = scene.kv.get(key)
    assert good is not None
    scene.kv.put(key, content)
    scene.tick()
    server.leading.step()
    scene.kv.put(key, good.value)
    run(scene, server, lambda: scene.record("h1").stage is Stage.UNFENCING)
