"""State shared by the steps of `bob recover-quorum`."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.clients.ssh import Fleet
from bob.errors import UsageError
from bob.operations.file_store import FileStore
from bob.operations.record import Operation
from bob.provision.agents import NOMAD_UNIT, consul_agent
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import INVENTORY_FILE, Context, KnownNode, kept_inventory
from inventory import Cluster, NetworkName

ANSWER_SECONDS = 5.0


def inventory_of(folder: Path) -> Cluster:
    """Return the workstation's copy of the inventory. Raises `UsageError` if it is missing."""
    cluster = kept_inventory(folder)
    if cluster is None:
        raise UsageError(
            f"{folder / INVENTORY_FILE} does not exist",
            cure="Run this on the workstation that created the cluster, or restore a copy of its "
            "state directory.",
        )
    return cluster


@dataclass
class RecoverContext:
    """The state of one run. Queries all nodes until `operation` is set, then only survivors."""

    known: Context
    cluster: Cluster
    fleet: Fleet
    store: FileStore
    operation: Operation | None = None

    @property
    def survivors(self) -> tuple[str, ...]:
        """The servers that form the new quorum."""
        return tuple(self._params["survivors"])

    @property
    def lost(self) -> tuple[str, ...]:
        """The servers that are dropped from the quorum."""
        return tuple(self._params["lost"])

    @property
    def units(self) -> tuple[str, ...]:
        """The systemd units whose Raft cluster is to be recovered."""
        return tuple(self._params["units"])

    @cached_property
    def networks(self) -> dict[NetworkName, Consul]:
        """A Consul client for each network, with the management token."""
        secrets = self.known.secrets()
        return {
            network: Consul.any(
                [self.known.consul_url(node, network) for node in self._asked()],
                secrets.consul_management[network].get_secret_value(),
                self.known.consul_ca_file,
                ANSWER_SECONDS,
            )
            for network in self.cluster.network_names()
        }

    @cached_property
    def nomad(self) -> Nomad:
        """A Nomad client with the management token."""
        token = self.known.secrets().nomad_management.get_secret_value()
        urls = [self.known.nomad_url(node) for node in self._asked()]
        return Nomad.any(urls, token, self.known.nomad_ca_file, ANSWER_SECONDS)

    @property
    def consul(self) -> Consul:
        """The Consul client for mgmt."""
        return self.networks[NetworkName.MGMT]

    @property
    def records(self) -> ClusterRecords:
        """The cluster's records. Writes do not check the leader lock, as there is no leader."""
        return ClusterRecords(self.consul)

    def client(self, unit: str) -> Consul | Nomad:
        """Return the API client for a systemd unit."""
        if unit == NOMAD_UNIT:
            return self.nomad
        return next(c for net, c in self.networks.items() if consul_agent(net).unit == unit)

    @property
    def _params(self) -> dict[str, Any]:
        if self.operation is None:
            raise ValueError("no operation yet")
        return self.operation.params

    def _asked(self) -> list[KnownNode]:
        """Return the nodes to query, servers first: hundreds of clients would take too long."""
        nodes = sorted(self.known.nodes, key=lambda node: not node.server)
        return [node for node in nodes if not self.operation or node.name in self.survivors]
