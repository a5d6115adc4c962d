"""The agent's worker threads, startup and shutdown.

If a thread exits unexpectedly, the process exits with an error and systemd restarts it. Otherwise a
daemon that had lost half of its threads would still look alive.
"""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from bob import logs
from bob.agent import (
    clock,
    connections,
    firewall,
    gossip,
    guests,
    heap,
    images,
    kernel,
    local_disks,
    names,
    nas,
    neighbours,
    storage,
)
from bob.agent.executor import EpochFile, Executor, Node
from bob.agent.machine import Machine
from bob.clients.consul import Consul
from bob.clients.http import Unreachable
from bob.daemon.check import PASSING, STOP_SECONDS, WARNING, CheckReporter, Said
from bob.daemon.metrics import MetricsServer, Sample, process
from bob.daemon.parts import Part, Works, repeated, tell_ready, tell_stopping, watch
from bob.errors import BobError
from bob.provision.agent_config import AgentConfig
from bob.provision.agents import (
    BOB_METRICS_PORT,
    LOOPBACK,
    STORE_UNIT,
    UNIT_DIR,
    WEB_CONFIG_FILE,
    consul_agent,
)
from bob.state.versions import own_tag
from inventory import NetworkName

if TYPE_CHECKING:
    from bob.agent.leading import Leading

SERVICE = "bob"  # the agent's service name in Consul
CONSUL_SECONDS = 1.0  # retry interval while waiting for Consul
LEADER_STOP_SECONDS = 8.0  # operation steps check frequently for a stop request
RETIRE_SECONDS = 30.0
UNASKED_END = 1


class Daemon:
    """The agent process. `data_dir` survives a reboot; `run_dir` does not."""

    def __init__(self, config: AgentConfig, run_dir: Path, data_dir: Path) -> None:
        address = f"http://{LOOPBACK}:{consul_agent(NetworkName.MGMT).http_port}"
        self._consul = Consul(address, config.token.get_secret_value())
        self._stop = threading.Event()
        self._wake = threading.Event()
        self._task = "none yet"
        self._began = time.time()
        self._networks = config.networks
        self._leading = _leading(config, run_dir, data_dir)
        self._executor = Executor(
            self._consul,
            Node(config.cluster, config.node, Machine()),
            EpochFile(data_dir / "epoch"),
            say=self._say,
            end=self._end,
        )
        self._images = images.works(Machine(), data_dir / "images.json")
        self._firewall = firewall.works(
            self._consul, config.node, Machine(), data_dir / "firewall.json"
        )
        self._nas = nas.Nas(self._consul, config.node)
        self._metrics = MetricsServer(LOOPBACK, BOB_METRICS_PORT, self._samples)

    def run(self) -> int:
        """Run until stopped by a signal, a task or a failure, and return the exit code."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: self._end("a signal"))
        # Start these before waiting for Consul, which may depend on them.
        parts = self._started(
            {
                **self._firewall,
                **neighbours.works(Machine()),
                **kernel.works(Machine()),
                **clock.works(Machine()),
                **connections.works(self._networks, Machine()),
                **gossip.works(self._networks, Machine()),
                **names.works(Machine()),
                **guests.works(Machine()),
                **local_disks.works(Machine()),
            }
        )
        self._await_consul()
        parts += self._started(self._works())
        tell_ready()
        ended = watch(parts, self._stop, self._wake, lambda: self._said().sentence)
        tell_stopping("stopping")
        self._stop.set()
        if self._leading:
            self._leading.join(LEADER_STOP_SECONDS)
        for part in parts:
            if part.name == "check":
                part.join(STOP_SECONDS)
        logs.get().info("stopped", because=ended.name if ended else "requested")
        return UNASKED_END if ended else 0

    def _works(self) -> Works:
        reporter = CheckReporter(
            self._consul, SERVICE, self._said, time.monotonic, tags=[own_tag()]
        )
        return {
            "tasks": self._executor.run,
            "check": reporter.run,
            "metrics": self._metrics.run,
            **heap.works(),
            **self._images,
            **self._nas.works(),
            **storage.works(self._consul, Machine()),
            **(self._leading.works() if self._leading else self._demoted()),
        }

    def _demoted(self) -> Works:
        """Return workers that remove the monitoring store and web console of a former server."""
        removals: dict[str, Callable[[], None]] = {}
        if Machine().path(UNIT_DIR / f"{STORE_UNIT}.service").exists():
            from bob.monitoring.store.unit import Unit

            removals["monitoring store"] = partial(Unit().remove, self._consul)
        if Machine().path(WEB_CONFIG_FILE.parent).exists():
            from bob.web import unit

            removals["web console"] = unit.remove
        return {
            name: repeated(name, remove, RETIRE_SECONDS, (BobError, OSError))[name]
            for name, remove in removals.items()
        }

    def _started(self, works: Works) -> list[Part]:
        parts = [Part(name, work, self._stop, self._wake) for name, work in works.items()]
        for part in parts:
            part.start()
        return parts

    def _await_consul(self) -> None:
        """Wait until the local Consul agent responds. systemd enforces the timeout."""
        fault = logs.Fault("waiting for Consul")
        while not self._stop.is_set():
            try:
                self._consul.leader()
            except Unreachable as error:
                fault.failed(error)
                self._stop.wait(CONSUL_SECONDS)
            else:
                return

    def _end(self, reason: str) -> None:
        logs.get().info("ending", because=reason)
        self._stop.set()
        self._wake.set()

    def _say(self, sentence: str) -> None:
        self._task = sentence

    def _said(self) -> Said:
        if self._leading is None:
            return Said(PASSING, f"follower; last task: {self._task}")
        status = PASSING if self._leading.healthy() else WARNING
        sentence = self._leading.sentence()
        if not self._leading.leads():
            sentence = f"follower, {sentence}; last task: {self._task}"
        return Said(status, sentence)

    def _samples(self) -> Iterable[Sample]:
        yield from process()
        yield Sample("process_start_time_seconds", self._began)
        for (kind, state), count in dict(self._executor.counts).items():
            yield Sample("bob_agent_tasks_total", count, {"kind": kind, "state": state})
        if self._leading:
            yield from self._leading.samples()


def _leading(config: AgentConfig, run_dir: Path, data_dir: Path) -> Leading | None:
    """Build the server-only part of the agent, or return None on other nodes.

    Imported lazily, because it loads every operation and its dependencies.
    """
    if not config.robot:
        return None
    from bob.agent.leading import Leading

    return Leading(config, run_dir, data_dir)
