"""Rejoins this host's gossip pools after a partition, in whatever order the links recover.

Agents try to join the servers only at startup, until one responds, and a server counts its own
response. So hosts that boot before their switches forward stay isolated, and groups that formed
separately stay separate. Serf only retries members that the agent has seen since it started.

This module continually checks that each agent sees the servers listed in its configuration, and
joins a missing one as soon as it is reachable. That has to work without a leader, when tokens
cannot be resolved. Consul agents validate `acl.tokens.agent_recovery` locally, and Nomad agents
need no token.
"""

from __future__ import annotations

import json
import random
import socket
import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import lru_cache, partial
from pathlib import Path
from typing import Any, Protocol, TypeVar

from bob import logs
from bob.agent.machine import Machine
from bob.clients.consul import Consul, Member, MemberStatus
from bob.clients.http import Refused
from bob.clients.nomad import Nomad
from bob.daemon.parts import Beat, Works
from bob.errors import BobError, Temporary
from bob.provision import consul_config, nomad_config
from bob.provision.agents import (
    CONSUL_RPC_PORT,
    NOMAD_CONFIG_DIR,
    NOMAD_RPC_PORT,
    consul_agent,
)
from bob.waiting import Deadline
from inventory import NetworkName

T = TypeVar("T")
CALM_SECONDS = 10.0  # interval between membership checks
SOON_SECONDS = 1.0  # retry interval for missing servers
ANSWER_SECONDS = 1.0  # a live server of the same site takes milliseconds
# Joining an unresponsive host blocks an agent for 10 s.
JOIN_SECONDS = 15.0
RELOAD_SECONDS = 15.0
PATIENCE = 120.0


class Pool(Protocol):
    """A gossip pool as the agent of this host sees it."""

    name: str
    port: int
    """The port on which this pool's servers listen."""

    def missing(self) -> Sequence[str]:
        """Return the addresses of servers that the agent should see but does not."""

    def join(self, address: str) -> None:
        """Make the agent join the server at this address."""


class ConsulPool:
    """The gossip pool of one network's Consul agent."""

    port = CONSUL_RPC_PORT

    def __init__(self, network: NetworkName, machine: Machine) -> None:
        agent = consul_agent(network)
        self.name = agent.unit
        self._machine = machine
        self._config = machine.path(agent.config_dir / consul_config.CONFIG_FILE)
        self._client = lru_cache(maxsize=1)(partial(Consul, timeout=JOIN_SECONDS))
        self._told = ""

    def missing(self) -> Sequence[str]:
        """Return the missing servers, or none if the agent has no recovery token configured."""
        config = _read(self._config)
        if not _token(config):
            return ()
        alive = {
            each.address for each in self._members(config) if each.status is MemberStatus.ALIVE
        }
        return missing(config["retry_join"], config["bind_addr"], alive)

    def members(self) -> tuple[Member, ...]:
        """Return all members known to the agent, including failed ones."""
        return self._members(_read(self._config))

    def _members(self, config: Mapping[str, Any]) -> tuple[Member, ...]:
        return self._ask(config, lambda consul: consul.agent.members())

    def join(self, address: str) -> None:
        self._ask(_read(self._config), lambda consul: consul.agent.join(address))

    def _ask(self, config: Mapping[str, Any], question: Callable[[Consul], T]) -> T:
        """Query the agent. If it rejects the token, reload it once: it may predate the token."""
        token = _token(config)
        url = f"http://{config['client_addr']}:{config['ports']['http']}"
        try:
            return question(self._client(url, token))
        except Refused:
            if token != self._told:
                self._told = token
                self._machine.run("systemctl", "reload", self.name, timeout=RELOAD_SECONDS)
            raise


class NomadPool:
    """The gossip pool of Nomad's servers. A server that reaches the leader counts as joined."""

    name = "nomad"
    port = NOMAD_RPC_PORT

    def __init__(self, machine: Machine) -> None:
        self._folder = machine.path(NOMAD_CONFIG_DIR)
        ca_file = self._folder / nomad_config.CA_FILE
        self._nomad = lru_cache(maxsize=1)(partial(Nomad, ca_file=ca_file, timeout=JOIN_SECONDS))

    def missing(self) -> Sequence[str]:
        """Return all other servers if there is no leader, as members cannot be listed then."""
        config = self._config()
        if "server" not in config or self._client(config).state.agent_health().server:
            return ()
        return missing(config["server"]["server_join"]["retry_join"], config["advertise"]["serf"])

    def join(self, address: str) -> None:
        self._client(self._config()).operator.join(address)

    def _config(self) -> Mapping[str, Any]:
        return _read(self._folder / nomad_config.CONFIG_FILE)

    def _client(self, config: Mapping[str, Any]) -> Nomad:
        url = f"https://{config['addresses']['http'].split()[0]}:{config['ports']['http']}"
        return self._nomad(url)


def missing(servers: Iterable[str], own: str, alive: Collection[str] = ()) -> tuple[str, ...]:
    """Return the servers that the agent at `own` should join, given the `alive` ones it sees.

    A client needs only one server, which in turn joins the others.
    """
    wanted = tuple(servers)
    others = tuple(address for address in wanted if address != own)
    absent = tuple(address for address in others if address not in alive)
    return absent if own in wanted or absent == others else ()


class Gossip:
    """Keeps one pool joined. `answers` tests whether an address and port are reachable."""

    def __init__(self, pool: Pool, answers: Callable[[str, int], bool]) -> None:
        self._pool = pool
        self._answers = answers
        self._tried: set[str] = set()
        self._alone = logs.Fault(f"gossip pool {pool.name}")
        self._fault = logs.Fault(f"querying {pool.name}")

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Check the pool until `stop` is set, retrying quickly while the agent is down."""
        while not stop.is_set():
            beat(PATIENCE)
            try:
                self._look(stop)
            except BobError as error:
                self._fault.failed(error)
            stop.wait(SOON_SECONDS)

    def _look(self, stop: threading.Event) -> None:
        """Join the first missing server that becomes reachable, which may bring in the others too.

        A server that refuses, or is still missing after the join, is retried after `CALM_SECONDS`.
        """
        absent = list(self._pool.missing())
        if absent:
            self._alone.failed(Temporary(f"without {', '.join(sorted(absent))}"))
        else:
            self._alone.passed()
            self._fault.passed()
        calm = Deadline(CALM_SECONDS)
        while not calm.passed():
            random.shuffle(absent)  # or hundreds of hosts would join the same server
            for address in absent:
                if address not in self._tried and self._answers(address, self._pool.port):
                    self._tried.add(address)
                    self._pool.join(address)
                    return
            if stop.wait(SOON_SECONDS):
                return
        self._tried.clear()


def works(networks: Iterable[NetworkName], machine: Machine) -> Works:
    """Return one worker per pool, so that a hung agent cannot block the other pools."""
    pools: list[Pool] = [*(ConsulPool(network, machine) for network in networks)]
    pools.append(NomadPool(machine))
    return {f"gossip pool {pool.name}": Gossip(pool, answers).run for pool in pools}


def answers(address: str, port: int) -> bool:
    """Return whether the address accepts a TCP connection on this port."""
    try:
        socket.create_connection((address, port), ANSWER_SECONDS).close()
    except OSError:
        return False
    return True


def _read(path: Path) -> Mapping[str, Any]:
    """Read an agent's configuration. Raises `Temporary` if it is missing or invalid."""
    try:
        found: dict[str, Any] = json.loads(path.read_bytes())
    except (OSError, ValueError) as error:
        raise Temporary(f"{path}: {error}") from error
    return found


def _token(config: Mapping[str, Any]) -> str:
    return str(config["acl"]["tokens"].get("agent_recovery", ""))
