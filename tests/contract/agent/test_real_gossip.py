"""Real agents that started alone come together, before there is a leader or a token."""

from __future__ import annotations

import json
import os
import random
import subprocess
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from ipaddress import IPv4Address
from pathlib import Path, PurePosixPath
from typing import Any

import pytest

from bob import toolchain
from bob.agent.gossip import ConsulPool, Gossip, NomadPool, Pool, answers
from bob.agent.machine import Machine
from bob.clients.consul import Consul, MemberStatus
from bob.clients.http import Refused, Unreachable
from bob.clients.nomad import Nomad
from bob.daemon.parts import Part
from bob.provision.agents import NOMAD_CONFIG_DIR, consul_agent
from bob.provision.certificates import LeafRequest, create_authority, issue
from bob.provision.consul_config import consul_config
from bob.provision.nomad_config import nomad_config
from bob.provision.secrets import complete
from bob.waiting import wait_for
from inventory import Cluster, NetworkName

SECONDS = 120.0  # a busy machine; a quiet one needs five
SERVERS = ("n1", "n2", "n3")
NAMES = (*SERVERS, "n4")
MGMT = NetworkName.MGMT


class Hosts:
    """Nodes whose addresses are on the loopback NIC; each host has a folder as its file system."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.net = f"{random.randint(1, 254)}.{random.randint(0, 255)}"
        self.cluster = Cluster.model_validate(
            {
                "name": "c1",
                "versions": toolchain.sandbox_versions(),
                "networks": {"mgmt": {"cidr": f"10.{self.net}.0/24"}},
                "nodes": [
                    {"name": name, "zone": name, "addresses": {"mgmt": f"10.{self.net}.{number}"}}
                    for number, name in enumerate(NAMES, 1)
                ],
            }
        )
        self.secrets = complete(None, self.cluster)

    def address(self, name: str) -> str:
        return f"127.{self.net}.{NAMES.index(name) + 1}"

    def here(self, config: dict[str, Any]) -> dict[str, Any]:
        """The configuration with the addresses that there are here."""
        text = json.dumps(config).replace(f"10.{self.net}.", f"127.{self.net}.")
        return dict(json.loads(text))

    def write(self, name: str, path: PurePosixPath, content: bytes) -> Path:
        file = Machine(self.folder / name).path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        return file


@pytest.fixture
def hosts(tmp_path: Path) -> Hosts:
    return Hosts(tmp_path)


@pytest.fixture
def running() -> Iterator[ExitStack]:
    """What was started ends with the test."""
    with ExitStack() as stack:
        yield stack


def test_agents_of_consul_that_started_alone_come_together(
    hosts: Hosts, running: ExitStack
) -> None:
    program = toolchain.ensure_for_sandbox(["consul"]).consul.path
    for node in hosts.cluster.nodes:
        own = hosts.address(node.name)
        config = hosts.here(consul_config(hosts.cluster, node, MGMT, SERVERS, hosts.secrets))
        config |= {"client_addr": own, "data_dir": str(hosts.folder / node.name / "data")}
        config["ports"] |= {"dns": -1, "https": -1}
        for absent in ("addresses", "tls"):
            config.pop(absent, None)
        path = consul_agent(MGMT).config_dir / "consul.json"
        hosts.write(node.name, path, json.dumps(config).encode())
        # Whom its file names was not to be reached when the agent started.
        config["retry_join"] = [own] * (node.name in SERVERS)
        alone = hosts.write(node.name, PurePosixPath("/alone.json"), json.dumps(config).encode())
        running.enter_context(agent(program, f"-config-file={alone}"))
    clients = [Consul(f"http://{hosts.address(name)}:8500") for name in NAMES]
    wait_for(lambda: all(map(runs, clients)), what="four agents", deadline=SECONDS)
    assert not any(client.leader() for client in clients[:3])

    ended = look_after(running, {n: ConsulPool(MGMT, Machine(hosts.folder / n)) for n in NAMES})
    token = hosts.secrets.consul_management[MGMT].get_secret_value()
    managing = Consul(f"http://{hosts.address('n4')}:8500", token)

    def together() -> bool:
        try:
            members = managing.agent.members()
        except (Unreachable, Refused):  # a new leader makes the first token in a moment
            return False
        return {m.name for m in members if m.status is MemberStatus.ALIVE} == set(NAMES)

    wait_for(together, what="one pool, with a leader that knows tokens", deadline=SECONDS)
    assert not ended.is_set()


def test_servers_of_nomad_that_started_alone_come_together(
    hosts: Hosts, running: ExitStack
) -> None:
    program, now = toolchain.ensure_for_sandbox(["nomad"]).nomad.path, datetime.now(UTC)
    authority = create_authority("Nomad", now)
    clients = []
    for name in SERVERS:
        own, node = hosts.address(name), hosts.cluster.node(name)
        config = hosts.here(nomad_config(hosts.cluster, node, SERVERS, hosts.secrets))
        names = ("server.global.nomad", "localhost")
        leaf = issue(authority, LeafRequest(names, (IPv4Address(own),)), now)
        pems = {"ca": authority.certificate, "agent": leaf.certificate, "agent-key": leaf.key}
        files = {pem: hosts.write(name, NOMAD_CONFIG_DIR / f"{pem}.pem", pems[pem]) for pem in pems}
        keys = {"ca_file": "ca", "cert_file": "agent", "key_file": "agent-key"}
        config["tls"] |= {key: str(files[pem]) for key, pem in keys.items()}
        config |= {"addresses": {"http": own}, "data_dir": str(hosts.folder / name / "data")}
        config["consul"] = {"server_auto_join": False, "auto_advertise": False}
        for absent in ("client", "plugin"):
            del config[absent]
        hosts.write(name, NOMAD_CONFIG_DIR / "nomad.json", json.dumps(config).encode())
        config["server"]["server_join"]["retry_join"] = [own]
        alone = hosts.write(name, PurePosixPath("/alone.json"), json.dumps(config).encode())
        running.enter_context(agent(program, f"-config={alone}"))
        clients.append(Nomad(f"https://{own}:4646", ca_file=files["ca"]))
    wait_for(lambda: all(map(runs, clients)), what="three servers", deadline=SECONDS)

    ended = look_after(running, {n: NomadPool(Machine(hosts.folder / n)) for n in SERVERS})

    def led() -> bool:
        try:
            return all(client.state.agent_health().server for client in clients)
        except Unreachable:
            return False

    wait_for(led, what="one leader that all of them reach", deadline=SECONDS)
    assert not ended.is_set()


def look_after(running: ExitStack, pools: Mapping[str, Pool]) -> threading.Event:
    """Do what bob-agent does on each host; the event tells that a part has ended."""
    stop, ended = threading.Event(), threading.Event()
    for name, pool in pools.items():
        part = Part(name, Gossip(pool, answers).run, stop, ended)
        part.start()
        running.callback(part.join, SECONDS)
    running.callback(stop.set)
    return ended


def runs(client: Consul | Nomad) -> bool:
    """It answers, whatever that is."""
    try:
        client.http.request("GET", "/v1/nothing", accept=range(300, 600))
    except Unreachable:
        return False
    return True


@contextmanager
def agent(program: Path, config: str) -> Iterator[None]:
    process = subprocess.Popen(
        [program, "agent", config], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        env={"PATH": os.environ["PATH"]},
    )  # fmt: skip
    try:
        yield
    finally:
        process.kill()
        process.wait()
