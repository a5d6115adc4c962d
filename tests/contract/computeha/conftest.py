"""Two networks in both worlds: two real Consul agents, and two fakes."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from bob import toolchain
from bob.clients.consul import Consul
from tests.contract.clients.loopback_agents import (
    RunningAgent,
    consul_agent,
    free_ports,
    ready_consul,
)
from tests.contract.computeha.ha_networks import HaNetworks, fake_networks, real_networks


@pytest.fixture(scope="session")
def second_consul(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Consul]:
    """An agent that a daemon can ask as it does on a node: by HTTP, without encryption."""
    binary = toolchain.ensure_for_sandbox(["consul"]).consul.path
    http, https, rpc, gossip = free_ports(4)
    ports = {
        "http": http, "https": https, "server": rpc, "serf_lan": gossip,
        "dns": -1, "grpc": -1, "grpc_tls": -1, "serf_wan": -1,
    }  # fmt: skip
    with consul_agent(binary, tmp_path_factory.mktemp("second"), ports=ports) as agent:
        address = f"http://127.0.0.1:{http}"
        yield ready_consul(RunningAgent(address, agent.token, agent.ca_file, gossip))


@pytest.fixture(params=["fake", "real"])
def networks(request: pytest.FixtureRequest) -> Iterator[HaNetworks]:
    if request.param == "fake":
        found = fake_networks()
    else:
        agents = [request.getfixturevalue(name) for name in ("brisk_consul", "second_consul")]
        found = real_networks(*agents)
    yield found
    found.close()
