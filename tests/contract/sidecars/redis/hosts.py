"""Hosts on loopback addresses that run redis and its sentinel, as the service starts them."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from bob.waiting import wait_for
from tests.contract.clients.loopback_agents import free_ports
from tests.scripts import install

ADDRESSES = ("127.0.0.2", "127.0.0.3", "127.0.0.4")
ANOTHER = "127.0.0.5"
PASSWORD = "secret"
SECONDS = 60.0


class Task:
    """A program that is started again when it ends, like a task of Nomad."""

    def __init__(self, command: list[str], environment: Mapping[str, str], log: Path) -> None:
        self._command, self._environment, self._log = command, environment, log.with_suffix(".log")
        self._process = self._started()

    def _started(self) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as log:
            return subprocess.Popen(
                self._command, env=self._environment, start_new_session=True,
                stdout=log, stderr=subprocess.STDOUT,
            )  # fmt: skip

    def restart(self) -> None:
        """Only if it has ended; what it has started ends with it, as in a container."""
        if self._process.poll() is not None:
            self.kill()
            self._process = self._started()

    def signal(self, number: signal.Signals) -> None:
        os.killpg(self._process.pid, number)

    def kill(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait(SECONDS)


@dataclass
class Hosts:
    """Each has a folder that survives a power cut."""

    folder: Path
    consul: str
    token: str
    ports: Mapping[str, int]
    _running: dict[str, list[Task]] = field(default_factory=dict)
    _silent: set[str] = field(default_factory=set)

    def on(self, *hosts: str, members: tuple[str, ...] = ADDRESSES) -> None:
        """Start the programs of these hosts; they know the `members` of the service."""
        for host in hosts:
            own = self.folder / host
            (own / "secrets" / "kolla").mkdir(parents=True, exist_ok=True)
            (own / "data").mkdir(exist_ok=True)
            settings = {
                "password": PASSWORD, "down_after": 500, "memory": 16, "hosts": members,
                "port": self.ports["redis"], "sentinel_port": self.ports["sentinel"],
            }  # fmt: skip
            (own / "secrets" / "kolla" / "settings.json").write_text(json.dumps(settings))
            (own / "secrets" / "kolla" / "consul_token").write_text(self.token)
            environment = {
                "PATH": f"{self.folder / 'bin'}:{os.environ['PATH']}",
                "TMPDIR": str(own),
                "REDIS_FOLDER": str(own / "data"),
                "CONSUL_ADDRESS": self.consul,
                "NOMAD_SECRETS_DIR": str(own / "secrets"),
                "NOMAD_IP_redis": host,
                "NOMAD_ADDR_state": f"{host}:{self.ports['state']}",
            }
            self._start(host, environment)

    def _start(self, host: str, environment: Mapping[str, str]) -> None:
        program = install("sidecars.redis.start", self.folder / host / "start.py")
        self._running[host] = [
            Task([sys.executable, "-IS", program, what], environment, self.folder / host / what)
            for what in ("redis", "sentinel")
        ]

    def off(self, *hosts: str) -> None:
        """Cut the power: nothing ends in order."""
        for host in hosts:
            for task in self._running.pop(host, []):
                task.kill()

    def silence(self, host: str) -> None:
        """Nobody hears of the host any more; all goes on there after `hear`."""
        self._silent.add(host)
        for task in self._running[host]:
            task.signal(signal.SIGSTOP)

    def hear(self, host: str) -> None:
        self._silent.remove(host)
        for task in self._running[host]:
            task.signal(signal.SIGCONT)

    def ask(self, host: str, *words: str, port: str = "redis") -> str:
        """What redis-cli prints."""
        command = ["redis-cli", "-h", host, "-p", str(self.ports[port]), "-a", PASSWORD]
        done = subprocess.run(
            [*command, "--no-auth-warning", *words], capture_output=True, text=True, timeout=10,
            check=False,
        )  # fmt: skip
        return done.stdout.strip()

    def write(self, host: str, value: str, copies: int) -> None:
        """Set a key, and wait until so many replicas have it."""
        assert self.ask(host, "SET", "a", value) == "OK"
        assert int(self.ask(host, "WAIT", str(copies), "5000")) >= copies

    def masters(self) -> set[str]:
        """Who says so."""
        return {
            h
            for h in self._running.keys() - self._silent
            if self.ask(h, "ROLE").startswith("master")
        }

    def settled(self, *hosts: str) -> str:
        """The one master, once all others copy it and all sentinels name it."""

        def found() -> str:
            for task in (task for tasks in self._running.values() for task in tasks):
                task.restart()
            masters = self.masters()
            if len(masters) != 1:
                return ""
            (master,) = masters
            words = ("SENTINEL", "get-master-addr-by-name", "main")
            for host in hosts:
                role = self.ask(host, "ROLE").split()
                if host != master and (role[1:2], role[3:4]) != ([master], ["connected"]):
                    return ""
                if self.ask(host, *words, port="sentinel").split()[:1] != [master]:
                    return ""
                # After a full sync, a replica has the data on disk only once its AOF is rewritten.
                persistence = self.ask(host, "INFO", "persistence").split()
                if {"aof_rewrite_in_progress:1", "aof_rewrite_scheduled:1"} & {*persistence}:
                    return ""
            return master

        return wait_for(found, what=f"one master for {', '.join(hosts)}", deadline=SECONDS)


@contextmanager
def hosts(folder: Path, consul: str, token: str) -> Iterator[Hosts]:
    """None of them is on yet."""
    (folder / "bin").mkdir()
    # The package redis-server has nothing but this link, and starts a server of its own.
    (folder / "bin" / "redis-server").symlink_to("/usr/bin/redis-check-rdb")
    ports = dict(zip(("redis", "sentinel", "state"), free_ports(3), strict=True))
    made = Hosts(folder, consul, token, ports)
    try:
        yield made
    finally:
        made.off(*ADDRESSES, ANOTHER)
