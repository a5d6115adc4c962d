"""Samples all sources, and sends the points to the load balancer."""

from __future__ import annotations

import time
import zlib
from collections import deque
from collections.abc import Iterator, Mapping
from contextlib import closing

from bob import logs
from bob.daemon import codec
from bob.waiting import Deadline
from healthcheck.metrics import daemons, hardware, host, vms
from healthcheck.metrics.rates import Rates
from healthcheck.node.children import Children
from healthcheck.node.facts import NodeFacts
from sidecars.runtime.influx import METRICS, Client, Endpoint, Failed, Metric

KEPT_SAMPLES = 30  # buffered while no relay responds
HARDWARE_SECONDS = 300.0
SEND_SECONDS = 10.0


class Collector:
    """Samples metrics and buffers them until they are sent. Not thread-safe."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._children = Children()
        self._vms = vms.Proxy(self._children)
        self._hardware = Deadline(0)
        self._sources: dict[str, tuple[Rates, logs.Fault]] = {}
        self._unsent: deque[bytes] = deque(maxlen=KEPT_SAMPLES)

    def step(self, login: bytes, facts: NodeFacts | None) -> None:
        """Sample once. `login` is the stored `Endpoint`. Raises `OSError` if sending fails."""
        sources = {
            "host": host.collect(facts),
            "daemons": daemons.own(),
            "haproxy": daemons.haproxy(),
            "VMs": self._vms.stats(),
            "guests": self._vms.filesystems(),
        }
        if self._hardware.passed():
            self._hardware = Deadline(HARDWARE_SECONDS)
            sources["SMART"] = hardware.smart(self._children)
            sources["IPMI"] = hardware.ipmi(self._children)
        self._unsent.append(zlib.compress("".join(self._sample(sources)).encode(), 1))
        limit = Deadline(SEND_SECONDS)
        with closing(Client(codec.load(Endpoint, login), SEND_SECONDS)) as client:
            while self._unsent and not limit.passed():
                try:
                    client.write(METRICS, zlib.decompress(self._unsent[0]))
                except Failed as error:
                    if error.status in (400, 413):
                        self._unsent.popleft()
                    raise
                self._unsent.popleft()

    def _sample(self, sources: Mapping[str, Iterator[Metric]]) -> Iterator[str]:
        for name, source in sources.items():
            rates, fault = self._sources.setdefault(name, (Rates(), logs.Fault(f"{name} metrics")))
            try:
                metrics, now = rates.convert(list(source), time.monotonic()), time.time()
                yield from (metric.line(now, host=self._node) for metric in metrics)
                fault.passed()
            except Exception as error:  # a failing source must not affect the others
                fault.failed(error)
