"""The collector's thread. Without monitoring it only reads one key, and loads nothing."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from bob.clients.consul import Consul
from bob.daemon.parts import Works, repeated
from bob.errors import BobError
from bob.keys import COLLECTOR_KEY
from healthcheck.node.facts import NodeFacts

if TYPE_CHECKING:
    from healthcheck.metrics.collector import Collector

SECONDS = 30.0


def works(consul: Consul, node: str, facts: Callable[[], NodeFacts | None]) -> Works:
    """Return the worker that collects metrics while monitoring is deployed."""
    login = b""
    collector: Collector | None = None

    def step() -> None:
        nonlocal login, collector
        with suppress(BobError):  # metrics matter most during an outage
            login = entry.value if (entry := consul.kv.get(COLLECTOR_KEY)) else b""
        if login:
            from healthcheck.metrics.collector import Collector

            collector = collector or Collector(node)
            collector.step(login, facts())

    return repeated("collector", step, SECONDS, (Exception,))
