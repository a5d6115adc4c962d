"""Nothing of a node is left when it was removed, and a removed host can do no harm.

Five hosts: n1 to n3 are the servers, n4 (zone a) and n5 (zone b) are clients. The tests build on
each other: every one says at its end which nodes the cluster has.
"""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import yaml

from bob.provision.agents import CONSUL_RPC_PORT
from bob.waiting import Deadline
from inventory import NetworkName
from tests.lab.end_state import under_way
from tests.lab.ghosts import await_bare, consul_of, forgotten, ghosts, left_on, nomad_of, servers
from tests.lab.harness import Factory, Lab, await_true, power

pytestmark = [pytest.mark.nodes, pytest.mark.full]  # test_add_node.py removes a client, too

DEADLINE = 600.0  # seconds; generous, since machines that run these tests are slow and shared
STABLE = 30.0  # autopilot gives a server a vote after 10 s, or at once when a leader is new
ZONES = 3


@pytest.fixture(scope="module")
def lab(sandbox_factory: Factory, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    made = Lab(sandbox_factory("ghost", 5), tmp_path_factory.mktemp("ghost"))
    made.init()
    made.bob("deploy", "demo", "--yes")
    yield made


def healthy(lab: Lab) -> None:
    lab.sound(deadline=DEADLINE)


def settled(lab: Lab) -> None:
    """The robot has a server in each zone again, and nothing else to do."""

    def uneven() -> list[str]:
        zones = {node["zone"] for node in lab.status()["nodes"] if node["server"]}
        return [] if len(zones) == ZONES else [f"servers only in {', '.join(sorted(zones))}"]

    def left() -> list[str]:
        return [*under_way(lab, consul_of(lab, servers(lab)[0])), *uneven()]

    lab.sound(left, DEADLINE)


def voters(lab: Lab, server: str) -> list[frozenset[str]]:
    """Of every raft, as one server sees it."""
    consul = [consul_of(lab, server, net).operator for net in NetworkName]
    return [o.raft(stale=True).voters for o in (*consul, nomad_of(lab, server).operator)]


def trust_networks(lab: Lab, without: str) -> None:
    """Open the firewall to the cluster's networks, which lets a removed host into gossip."""
    content, file = yaml.safe_load(lab.inventory.read_text()), lab.inventory.with_name("open.yaml")
    content["nodes"] = [node for node in content["nodes"] if node["name"] != without]
    content["firewall"] = {"trusted": [each["cidr"] for each in content["networks"].values()]}
    file.write_text(yaml.safe_dump(content))
    lab.patiently("apply", "-f", str(file), "--yes")


def test_an_unknown_node_is_refused(lab: Lab) -> None:
    said = lab.bob("remove-node", "n9", "--yes", code=2).stderr
    assert "has no node 'n9'" in said
    assert "n1, n2, n3, n4, n5" in said


def test_nothing_is_left_of_a_client(lab: Lab) -> None:
    lab.bob("remove-node", "n5", "--yes", seconds=DEADLINE)
    forgotten(lab, "n5")
    await_bare(lab, "n5")
    healthy(lab)  # n1 n2 n3, n4


def test_the_same_host_is_added_again(lab: Lab) -> None:
    lab.bob("add-node", "n5", "-f", str(lab.inventory), "--yes", seconds=DEADLINE)
    healthy(lab)
    status = {node["name"]: node for node in lab.status()["nodes"]}
    assert len(status) == 5  # n1 n2 n3, n4 n5


def test_nothing_is_left_of_a_server_and_another_takes_its_place(lab: Lab) -> None:
    leader = lab.sound()["robot"]["leader"]  # the most delicate one
    refused = lab.bob("remove-node", leader, "--yes", "--accept", "zone-spread", seconds=DEADLINE)
    assert "is promoted to replace" in refused.stderr
    forgotten(lab, leader)
    await_bare(lab, leader)
    healthy(lab)
    left = servers(lab)
    assert len(left) == 3
    await_true(
        lambda: voters(lab, left[0]) == [frozenset(left)] * 4,
        what=f"{left} vote", deadline=DEADLINE, interval=1.0,
    )  # fmt: skip
    lab.bob("add-node", leader, "-f", str(lab.inventory), "--yes", seconds=DEADLINE)
    settled(lab)  # all five


def test_a_dead_server_is_forgotten_and_kept_out_when_it_comes_back(lab: Lab) -> None:
    dead = servers(lab)[-1]
    power(lab.sandbox, [dead], "off")
    lab.await_missed(dead)
    words = ("remove-node", dead, "--yes", "--accept", "zone-spread")
    assert "--accept not-wiped" in lab.patiently(*words, code=6)
    lab.patiently(*words, "--accept", "not-wiped")
    forgotten(lab, dead)
    healthy(lab)

    watcher = servers(lab)[0]
    power(lab.sandbox, [dead], "on")
    address = lab.sandbox.node(watcher).addresses["mgmt"]
    dial = f"bash -c ': </dev/tcp/{address}/{CONSUL_RPC_PORT}' 2>&1"
    await_true(
        lambda: "refused" in lab.on(dead, dial, check=False),
        what="the firewall refuses it", deadline=DEADLINE, interval=1.0,
    )  # fmt: skip
    assert ghosts(lab, dead) == []

    trust_networks(lab, without=dead)
    await_true(
        lambda: f"{dead} was removed" in lab.status()["robot"]["sentence"],
        what="the robot tells of it", deadline=DEADLINE, interval=1.0,
    )  # fmt: skip
    stable = Deadline(STABLE)

    def kept_out() -> bool:  # never a leader, no vote that lasts, no instance
        nonlocal stable
        assert lab.status()["robot"]["leader"] != dead
        nodes = nomad_of(lab, watcher).state.nodes()
        eligible = any(n.name == dead and n.eligible for n in nodes)
        if eligible or any(dead in found for found in voters(lab, watcher)):
            stable = Deadline(STABLE)
        return stable.passed()

    await_true(kept_out, what=f"{dead} kept out", deadline=DEADLINE, interval=1.0)

    power(lab.sandbox, [dead], "off")
    forgotten(lab, dead)
    power(lab.sandbox, [dead], "on")


def test_a_reset_leaves_bare_hosts_that_become_a_cluster_again(lab: Lab) -> None:
    assert f"--name {lab.sandbox.name}" in lab.bob("reset", "--yes", code=2).stderr
    off = lab.sandbox.nodes[0].name
    power(lab.sandbox, [off], "off")
    named = ("reset", "--name", lab.sandbox.name, "-f", str(lab.inventory))
    assert off in lab.bob(*named, code=8).stderr
    assert lab.folder.exists()
    power(lab.sandbox, [off], "on")
    for node in lab.sandbox.nodes:  # the test before has switched one on, too
        await_true(
            lambda name=node.name: lab.on(name, "echo up", check=False),
            what=f"ssh of {node.name}", deadline=DEADLINE,
        )  # fmt: skip
    lab.bob(*named)
    assert {node.name: left_on(lab, node.name) for node in lab.sandbox.nodes} == {
        node.name: [] for node in lab.sandbox.nodes
    }
    assert not lab.folder.exists()
    assert list((lab.state / "reset").glob(f"{lab.sandbox.name}-*/secrets.json"))
    lab.init()
    healthy(lab)
