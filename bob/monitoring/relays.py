"""Reads the backlogs of the relays."""

from __future__ import annotations

from contextlib import suppress

from bob.clients.consul import Consul
from bob.daemon import codec
from bob.monitoring.settings import SERVICE, Settings
from bob.monitoring.store.decide import Backlog
from bob.state.status.snapshot import lost_nodes
from sidecars.runtime.influx import Client, Endpoint, Failed

TIMEOUT = 5.0


class Relays:
    """A client of all relays, with persistent connections. Not thread-safe."""

    def __init__(self, consul: Consul) -> None:
        self._consul = consul
        self._clients: dict[Endpoint, Client] = {}

    def backlogs(self, settings: Settings) -> dict[str, Backlog]:
        """Return the backlog of each relay that responds, by node."""
        found, clients = {}, {}
        for instance in self._consul.catalog.service(SERVICE):
            if lost_nodes(instance.checks):
                continue
            endpoint = settings.relay(f"{instance.address}:{instance.port}")
            client = clients[endpoint] = self._clients.get(endpoint) or Client(endpoint, TIMEOUT)
            with suppress(Failed):
                found[instance.node] = codec.read(Backlog, client.get("/backlog"))
        self._clients = clients
        return found
