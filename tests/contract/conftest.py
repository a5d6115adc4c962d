"""Real Consul agents: for the contracts that a fake has to keep too, and for whole daemons."""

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


@pytest.fixture(scope="session")
def brisk_consul(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Consul]:
    """It accepts sessions of one second; Consul's own minimum is ten."""
    binary = toolchain.ensure_for_sandbox(["consul"]).consul.path
    folder = tmp_path_factory.mktemp("consul")
    with consul_agent(binary, folder, session_ttl_min="1s") as agent:
        yield ready_consul(agent)


@pytest.fixture(scope="module")
def plain_consul(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Consul, int]]:
    """On a plain loopback port, as a daemon finds it on a node; a client, and that port."""
    binary = toolchain.ensure_for_sandbox(["consul"]).consul.path
    http, rpc, gossip = free_ports(3)
    ports = {
        "http": http, "server": rpc, "serf_lan": gossip,
        "https": -1, "dns": -1, "grpc": -1, "grpc_tls": -1, "serf_wan": -1,
    }  # fmt: skip
    with consul_agent(binary, tmp_path_factory.mktemp("consul"), ports=ports) as agent:
        address = f"http://127.0.0.1:{http}"
        yield ready_consul(RunningAgent(address, agent.token, agent.ca_file, gossip)), http
