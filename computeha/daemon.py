"""Assembly, startup and shutdown of the compute HA daemon.

Each component is a thread. If one exits unexpectedly, the process exits with an error and systemd
restarts it in time to keep feeding the watchdog.
"""

from __future__ import annotations

import ctypes
import os
import signal
import threading
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from bob import logs
from bob.daemon.metrics import MetricsServer, Sample, process
from bob.daemon.parts import Part, tell_ready, tell_stopping, watch
from computeha.config import HaConfig
from computeha.host_store import LOOPBACK, agents
from computeha.model import Own
from computeha.node.kept import Kept, since_boot
from computeha.node.networks import Known, Links, Neighbours, Networks

if TYPE_CHECKING:
    from computeha.node.host_agent import HostAgent
    from computeha.serving import Serving

MCL_CURRENT, MCL_FUTURE, MCL_ONFAULT = 1, 2, 4  # mlockall(2)
AGENT_SECONDS = 5.0  # rejoining a gossip pool takes longer than a normal agent request
WATCHDOG_SECONDS = 6.0  # long enough for a server to learn that the watchdog is being disarmed
LAST_SECONDS = 4.0  # for a leader's final report and resignation
UNASKED_END = 1


class Daemon:
    """The compute HA process. Only `data_dir` survives a reboot. Raises `BobError`."""

    def __init__(self, config: HaConfig, run_dir: Path, data_dir: Path) -> None:
        self._asked, self._stop, self._wake = (threading.Event() for _ in range(3))
        self._began = time.time()
        # Bind first: if another daemon runs here, this fails before we can disturb it.
        self._metrics = MetricsServer(LOOPBACK, config.metrics_port, self._samples)
        addresses = {network.name: network.address for network in config.networks}
        self._links = Links(addresses, self._tell)
        self._neighbours = Neighbours(
            agents(config, AGENT_SECONDS),
            config.node,
            self._own,
            since_boot,
            Kept(Known(), run_dir / "neighbours"),
        )
        self._networks = Networks(
            addresses,
            config.echo_port,
            lambda: self._links.cut,
            lambda: self._neighbours.addresses,
            since_boot,
            self._tell,
        )
        self._agent = self._host_agent(config, run_dir, data_dir) if config.compute else None
        self._serving = self._observing(config, run_dir) if config.observer else None

    def run(self) -> int:
        """Run until a signal or a failure, and return the exit code."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: self._end())
        hold_memory()
        parts = self._parts()
        for part in parts.values():
            part.start()
        tell_ready()
        ended = watch(tuple(parts.values()), self._asked, self._wake, self._sentence)
        tell_stopping("stopping")
        if self._agent and ended is None:  # otherwise stay armed for the next process
            self._agent.leave()
            parts["watchdog"].join(WATCHDOG_SECONDS)
        leads = self._serving is not None and self._serving.leads()
        self._stop.set()
        if not (self._agent and self._agent.promised):  # if armed, restart quickly to feed it
            for name in ("report", "election") if leads else ("report",):
                if name in parts:
                    parts[name].join(LAST_SECONDS)
        logs.get().info("stopped", because=ended.name if ended else "requested")
        return UNASKED_END if ended else 0

    def _parts(self) -> dict[str, Part]:
        works = {
            **(self._agent.works if self._agent else {}),
            "links": self._links.run,
            "networks": self._networks.run,
            "neighbours": self._neighbours.run,
            "metrics": self._metrics.run,
            **(self._serving.works if self._serving else {}),
        }
        return {name: Part(name, work, self._stop, self._wake) for name, work in works.items()}

    def _host_agent(self, config: HaConfig, run_dir: Path, data_dir: Path) -> HostAgent:
        """Create the component that runs on compute nodes."""
        from computeha.node.host_agent import HostAgent

        return HostAgent(config, run_dir, data_dir, self._own, lambda: self._links.uplink)

    def _observing(self, config: HaConfig, run_dir: Path) -> Serving:
        """Create the server component. Other nodes never import the election and leader code."""
        from computeha.serving import Serving

        return Serving(config, run_dir, self._own)

    def _own(self) -> Mapping[str, Own]:
        return self._networks.own()

    def _tell(self) -> None:
        """Notify the host agent that one of our networks has changed."""
        if self._agent:
            self._agent.tell()

    def _end(self) -> None:
        self._asked.set()
        self._wake.set()

    def _sentence(self) -> str:
        told = [self._agent.sentence()] if self._agent else []
        if self._serving:
            told.append(self._serving.said().sentence.partition("\n")[0])
        return "; ".join(told)

    def _samples(self) -> Iterator[Sample]:
        yield from process()
        yield Sample("process_start_time_seconds", self._began)
        for network, own in self._own().items():
            yield Sample("computeha_own_network", 1.0, {"network": network, "is": own})
        if self._agent:
            yield from self._agent.samples()
        if self._serving:
            yield from self._serving.samples()


def hold_memory() -> None:
    """Lock our pages in memory, since paging them in from a hung disk would block us.

    If the host does not allow it, the daemon still works but is less safe.
    """
    if ctypes.CDLL(None, use_errno=True).mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT):
        logs.get().warning("memory not locked", error=os.strerror(ctypes.get_errno()))
