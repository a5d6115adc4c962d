"""Brings the gossip pools of this host together again, whatever was cut, and in whatever order it
comes back.

Agents look for the servers only when they start, until one answers, and a server answers itself.
Hosts that start before their switches forward therefore stay alone, and so do two groups that each
found somebody. Serf itself tries again only those whom an agent has met since its start.

So this host looks all the time whether its agents are together with the servers that stand in their
own configuration, and joins one that is missing as soon as that answers. It needs no leader: there
is none in such a moment, and no token can be looked up. Consul's agents know the token for this by
themselves (`acl.tokens.agent_recovery`); Nomad's ask for none.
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
CALM_SECONDS = 10.0  # between two looks at who is there
SOON_SECONDS = 1.0  # between two attempts to reach who is missing
ANSWER_SECONDS = 1.0  # a live server of the same site takes milliseconds
# An agent that joins a host which does not answer is busy with it for 10 s.
JOIN_SECONDS = 15.0
RELOAD_SECONDS = 15.0
PATIENCE = 120.0


class Pool(Protocol):
    """A gossip pool as the agent of this host sees it."""

    name: str
    port: int
    """Where a server of this pool answers."""

    def missing(self) -> Sequence[str]:
        """Addresses of servers that the agent should be together with, and is not."""

    def join(self, address: str) -> None:
        """Have the agent join the pool of this server."""


class ConsulPool:
    """The agent of one network."""

    port = CONSUL_RPC_PORT

    def __init__(self, network: NetworkName, machine: Machine) -> None:
        agent = consul_agent(network)
        self.name = agent.unit
        self._machine = machine
        self._config = machine.path(agent.config_dir / consul_config.CONFIG_FILE)
        self._client = lru_cache(maxsize=1)(partial(Consul, timeout=JOIN_SECONDS))
        self._told = ""

    def missing(self) -> Sequence[str]:
        """See `Pool.missing`. Nobody, for an agent whose configuration lacks the token."""
        config = _read(self._config)
        if not _token(config):
            return ()
        alive = {
            each.address for each in self._members(config) if each.status is MemberStatus.ALIVE
        }
        return missing(config["retry_join"], config["bind_addr"], alive)

    def members(self) -> tuple[Member, ...]:
        """All whom the agent knows, also those that failed."""
        return self._members(_read(self._config))

    def _members(self, config: Mapping[str, Any]) -> tuple[Member, ...]:
        return self._ask(config, lambda consul: consul.agent.members())

    def join(self, address: str) -> None:
        self._ask(_read(self._config), lambda consul: consul.agent.join(address))

    def _ask(self, config: Mapping[str, Any], question: Callable[[Consul], T]) -> T:
        """Ask the agent. One that started before it was given this token reads its file again."""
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
    """The servers of Nomad. One that can reach the leader is together with it."""

    name = "nomad"
    port = NOMAD_RPC_PORT

    def __init__(self, machine: Machine) -> None:
        self._folder = machine.path(NOMAD_CONFIG_DIR)
        ca_file = self._folder / nomad_config.CA_FILE
        self._nomad = lru_cache(maxsize=1)(partial(Nomad, ca_file=ca_file, timeout=JOIN_SECONDS))

    def missing(self) -> Sequence[str]:
        """See `Pool.missing`. Without a leader all others are, as no list is shown to anybody."""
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
    """Whom an agent at the address `own` has to look for, who sees those of `alive`.

    A client needs one server only: that one looks for the others.
    """
    wanted = tuple(servers)
    others = tuple(address for address in wanted if address != own)
    absent = tuple(address for address in others if address not in alive)
    return absent if own in wanted or absent == others else ()


class Gossip:
    """Looks after one pool. `answers` is as below."""

    def __init__(self, pool: Pool, answers: Callable[[str, int], bool]) -> None:
        self._pool = pool
        self._answers = answers
        self._tried: set[str] = set()
        self._alone = logs.Fault(f"gossip pool {pool.name}")
        self._fault = logs.Fault(f"querying {pool.name}")

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Look until `stop`. An agent that does not run yet is asked again soon."""
        while not stop.is_set():
            beat(PATIENCE)
            try:
                self._look(stop)
            except BobError as error:
                self._fault.failed(error)
            stop.wait(SOON_SECONDS)

    def _look(self, stop: threading.Event) -> None:
        """Join one that is missing as soon as it answers: others may come along with it.

        Whoever is still missing then, or refuses, is tried again when all is calm.
        """
        absent = list(self._pool.missing())
        if absent:
            self._alone.failed(Temporary(f"without {', '.join(sorted(absent))}"))
        else:
            self._alone.passed()
            self._fault.passed()
        calm = Deadline(CALM_SECONDS)
        while not calm.passed():
            random.shuffle(absent)  # else hundreds of hosts would join the same one
            for address in absent:
                if address not in self._tried and self._answers(address, self._pool.port):
                    self._tried.add(address)
                    self._pool.join(address)
                    return
            if stop.wait(SOON_SECONDS):
                return
        self._tried.clear()


def works(networks: Iterable[NetworkName], machine: Machine) -> Works:
    """A part of the daemon for each pool: an agent that hangs must not keep the others apart."""
    pools: list[Pool] = [*(ConsulPool(network, machine) for network in networks)]
    pools.append(NomadPool(machine))
    return {f"gossip pool {pool.name}": Gossip(pool, answers).run for pool in pools}


def answers(address: str, port: int) -> bool:
    """Whether a server is there."""
    try:
        socket.create_connection((address, port), ANSWER_SECONDS).close()
    except OSError:
        return False
    return True


def _read(path: Path) -> Mapping[str, Any]:
    """The configuration of an agent. Raises `Temporary` while there is none."""
    try:
        found: dict[str, Any] = json.loads(path.read_bytes())
    except (OSError, ValueError) as error:
        raise Temporary(f"{path}: {error}") from error
    return found


def _token(config: Mapping[str, Any]) -> str:
    return str(config["acl"]["tokens"].get("agent_recovery", ""))
