"""The Redis servers and sentinels of the service, as one instance sees them."""

from __future__ import annotations

import os
import socket
from collections import Counter
from dataclasses import dataclass
from io import BufferedRWPair
from typing import Any, NamedTuple

from sidecars.runtime.settings import load, secrets_directory

NAME = "main"
ANSWER_SECONDS = 1.0
LOCAL_SECONDS = 2.5  # a slow local response means a busy host, which is no reason to fail over
# Lua scripts for the time of the last write and the number of keys. The time is stored with the
# data, in an otherwise unused database, so that every replica knows its own age.
AGE = "redis.call('SELECT', 15) local at = redis.call('GET', 'bob:written') or '0' "
AGE_AND_SIZE = AGE + "redis.call('SELECT', 0) return {at, redis.call('DBSIZE')}"
WRITE_AGE = AGE + "return redis.call('SET', 'bob:written', math.max(ARGV[1], at + 1))"


class Server(NamedTuple):
    """What a running server reports."""

    host: str
    master: bool
    of: str = ""
    """The master that it replicates, or tries to."""
    linked: bool = False
    """Whether a replica is in sync, or a master has enough replicas to accept writes."""
    data: tuple[int, int] | None = None
    """Time of the last write, and number of keys; None while it loads its data."""


@dataclass(frozen=True)
class Peers:
    """The settings of the instance at the address `me`, and its queries to all instances."""

    me: str
    members: tuple[str, ...]
    """The instances' addresses; "" for a node that Consul does not know."""
    password: str
    port: int
    sentinel_port: int
    down_after: int
    """Milliseconds of silence after which sentinels start a failover."""
    memory: int

    @classmethod
    def read(cls) -> Peers:
        """Load the settings from the task's files. Raises `InvalidSettings`."""

        def parse(body: dict[str, Any]) -> Peers:
            numbers = (int(body[key]) for key in ("port", "sentinel_port", "down_after", "memory"))
            me = os.environ["NOMAD_IP_redis"]  # noqa: SIM112 - Nomad's name
            return cls(me, tuple(body["hosts"]), body["password"], *numbers)

        return load(secrets_directory() / "kolla/settings.json", parse)

    @property
    def hosts(self) -> list[str]:
        """The known addresses plus our own, which a job that was only moved may not list."""
        return list(dict.fromkeys([*filter(None, self.members), self.me]))

    @property
    def size(self) -> int:
        return max(len(self.members), 1)

    @property
    def majority(self) -> int:
        return self.size // 2 + 1

    @property
    def replicas(self) -> int:
        """The number of replicas that a master needs to accept writes.

        With fewer it is cut off from the majority, and its writes would be lost.
        """
        return self.size - self.majority

    @property
    def failover_seconds(self) -> float:
        """How long the sentinels need for a failover."""
        return self.down_after / 1000 + 6.0

    def ask(self, host: str, port: int, *words: str) -> list[str]:
        """Send a command and return the reply as strings, or [] on an error or timeout."""
        seconds = LOCAL_SECONDS if host == self.me else ANSWER_SECONDS
        try:
            with socket.create_connection((host, port), seconds) as connection:
                stream = connection.makefile("rwb")
                for command in (("AUTH", self.password), words):
                    parts = [f"*{len(command)}\r\n", *(f"${len(w)}\r\n{w}\r\n" for w in command)]
                    stream.write("".join(parts).encode())
                    stream.flush()
                    found = read(stream)
                return found
        except (OSError, ValueError):
            return []

    def look(self, host: str) -> Server | None:
        """Return the state of a host's server, or None if it does not respond."""
        role = self.ask(host, self.port, "ROLE")
        if role[:1] == ["master"]:
            replicas = (len(role) - 2) // 3  # address, port and offset of each
            return Server(host, master=True, linked=replicas >= self.replicas, data=self._age(host))
        if len(role) < 4:
            return None
        linked = role[3] == "connected"
        return Server(host, master=False, of=role[1], linked=linked, data=self._age(host))

    def _age(self, host: str) -> tuple[int, int] | None:
        found = self.ask(host, self.port, "EVAL", AGE_AND_SIZE, "0")
        return (int(found[0]), int(found[1])) if len(found) == 2 else None

    def named(self, host: str) -> str:
        """Return the master that a host's sentinel names, even if it is dead, or ""."""
        found = self.ask(host, self.sentinel_port, "SENTINEL", "get-master-addr-by-name", NAME)
        return found[0] if found else ""

    def votes(self) -> Counter[str]:
        """Count how many sentinels name each address as the master."""
        return Counter(filter(None, map(self.named, self.hosts)))

    def master(self, votes: Counter[str] | None = None) -> str:
        """Return the server that claims to be master, or "". Sentinel votes break a tie."""
        found = self.votes() if votes is None else votes
        known = dict.fromkeys([*(address for address, _ in found.most_common()), *self.hosts])
        return next(filter(self.is_master, known), "")

    def is_master(self, host: str) -> bool:
        """Return whether the host's server reports itself as master."""
        return self.ask(host, self.port, "ROLE")[:1] == ["master"]


def read(stream: BufferedRWPair) -> list[str]:
    """Read and flatten one RESP reply. Raises `ValueError` for an error or truncated reply."""
    head = stream.readline().decode().strip()
    kind, rest = head[:1], head[1:]
    if kind == "*":
        return [text for _ in range(int(rest)) for text in read(stream)]
    if kind == "$":
        return [stream.read(int(rest) + 2).decode().strip()] if int(rest) >= 0 else []
    if kind in ("+", ":"):
        return [rest]
    raise ValueError(head)
