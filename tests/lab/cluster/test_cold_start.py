"""Hosts that lose their power come back by themselves: all at once, or one server of three."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import combinations

import pytest

from bob.provision.agents import NOMAD_UNIT, consul_agent
from bob.sandbox.faults.actions import clear, inject
from bob.sandbox.faults.kinds.pair import Pair
from inventory import NetworkName
from tests.lab.harness import DEGRADED, Lab, await_true, power

pytestmark = pytest.mark.healing

DEADLINE = 300.0  # seconds; about 10 on an idle machine
STEADY = 8.0  # seconds; a node that is not heard by a new leader counts as down after 4


def healthy_again(lab: Lab) -> float:
    """Seconds until the cluster is healthy and stays so; all by itself."""
    start = time.monotonic()
    since: float | None = None

    def steady() -> bool:
        nonlocal since
        healthy = lab.healthy()
        since = (since or time.monotonic()) if healthy else None
        return since is not None and time.monotonic() - since >= STEADY

    await_true(steady, what="a healthy cluster", deadline=DEADLINE, interval=0.5)
    assert since is not None
    return since - start


@pytest.mark.full
def test_one_server_without_power_is_named_and_comes_back(cluster: Lab) -> None:
    cluster.sound(deadline=DEADLINE)
    victim = cluster.status()["leaders"]["nomad"]
    power(cluster.sandbox, [victim], "off")

    def moved() -> bool:
        status = cluster.status()
        leaders = [*status["leaders"]["consul"].values(), status["leaders"]["nomad"]]
        if any(leader in (None, victim) for leader in leaders):
            return False
        seen = {node["name"]: (set(node["networks"].values()), node["nomad"]) for node in
                status["nodes"]}  # fmt: skip
        # Nomad calls it down, or has forgotten it already by order of the robot. A client that
        # talked to the lost server may need a moment to find another one.
        networks, nomad = seen.pop(victim)
        return (networks, nomad in ("down", "absent")) == ({"failed"}, True) and all(
            other == ({"alive"}, "ready") for other in seen.values()
        )

    await_true(moved, what=f"leaders other than {victim}", deadline=DEADLINE, interval=0.5)
    status = cluster.status(code=DEGRADED)
    assert any(victim in reason for reason in status["reasons"])
    shown = cluster.bob("status", code=DEGRADED)
    assert victim in shown.stderr
    power(cluster.sandbox, [victim], "on")
    print(f"{victim} back after {healthy_again(cluster):.1f} s")


def test_all_hosts_without_power_come_back(cluster: Lab) -> None:
    everybody = [node.name for node in cluster.sandbox.nodes]
    power(cluster.sandbox, everybody, "off")
    status = cluster.status(code=DEGRADED)
    assert not status["healthy"]
    power(cluster.sandbox, everybody, "on")
    print(f"cold start: healthy after {healthy_again(cluster):.1f} s")
    for node in everybody:
        cluster.await_names(node)


MGMT, STORAGE, TENANT = NetworkName


@pytest.mark.full
@pytest.mark.parametrize(
    ("late", "groups"),
    [
        pytest.param([MGMT, STORAGE, TENANT], ["n1", "n2", "n3"], id="all-switches"),
        pytest.param([TENANT, STORAGE, MGMT], ["n1", "n2", "n3"], id="mgmt-last"),
        pytest.param([MGMT], ["n1", "n2", "n3"], id="only-mgmt"),
        pytest.param([STORAGE], ["n1", "n2", "n3"], id="only-storage"),
        pytest.param([MGMT, STORAGE, TENANT], ["n1 n2", "n3"], id="between-two"),
    ],
)
def test_hosts_that_start_before_their_switches_come_together(
    cluster: Lab, late: list[NetworkName], groups: list[str]
) -> None:
    """An agent stops to look for others when one has answered, and a server answers itself."""
    everybody = [node.name for node in cluster.sandbox.nodes]
    power(cluster.sandbox, everybody, "off")
    with apart(cluster, groups, late) as faults:
        power(cluster.sandbox, everybody, "on")
        units = [consul_agent(network).unit for network in late]
        if MGMT in late:
            units.append(NOMAD_UNIT)  # it waits a minute for Consul, and then starts without it
        script = f"systemctl is-active --quiet {' '.join(units)} && echo started"

        def started() -> bool:
            return all("started" in cluster.on(node, script, check=False) for node in everybody)

        await_true(started, what="agents that have joined whom they can", deadline=DEADLINE)
        assert not cluster.healthy()
        for network in late:
            clear(cluster.sandbox, faults[network])
    print(f"{', '.join(late)} late: healthy after {healthy_again(cluster):.1f} s")


@contextmanager
def apart(
    lab: Lab, groups: list[str], networks: list[NetworkName]
) -> Iterator[dict[NetworkName, list[str]]]:
    """Nothing passes from one group of hosts to another; the faults by network.

    We reach all of them: what one sees of such a host is what its agents see.
    """
    faults: dict[NetworkName, list[str]] = {network: [] for network in networks}
    try:
        for network in networks:
            for one, other in combinations(groups, 2):
                for first in one.split():
                    for second in other.split():
                        fault = Pair(first=first, second=second, network=network)
                        inject(lab.sandbox, fault)
                        faults[network].append(fault.id)
        yield faults
    finally:
        clear(lab.sandbox)
