"""Detect an existing cluster, so that `bob init` does not undo the robot's changes."""

from __future__ import annotations

from dataclasses import dataclass

from bob import logs
from bob.clients.consul import Consul
from bob.errors import BobError, GuardRefused, Temporary
from bob.operations.record import ConsulStore, Operation, State
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.state.versions import by_node
from bob.state.view import SERVER
from bob.waiting import Deadline, sleep
from inventory import Cluster, NetworkName
from inventory.model import choose_servers

SECONDS = 2.5  # request timeout; `bob init` goes ahead if the cluster does not respond
LOOK_SECONDS = 0.5
# Operations that do not change anything that `bob init` installs on hosts.
HARMLESS = frozenset(
    {
        "init",
        "deploy",
        "undeploy",
        "scale",
        "configure",
        "restart",
        "rollback",
        "maintain",
        "backup",
        "rejoin",
    }
)


@dataclass(frozen=True)
class Existing:
    """The inventory, servers and operations recorded in a running cluster."""

    inventory: Cluster
    servers: frozenset[str]
    operations: tuple[Operation, ...]
    versions: tuple[str, ...] = ()


def look(cluster: str, patience: float) -> Existing | None:
    """Read the named cluster's records, or return None if it is unknown here or unreachable.

    Retries for `patience` seconds, so that a busy cluster is not mistaken for a missing one.
    """
    limit = Deadline(patience)
    while True:
        try:
            return _ask(Context.read(cluster))
        except BobError as error:
            if not isinstance(error, Temporary) or limit.passed():
                logs.get().info("no cluster yet", reason=str(error))
                return None
        sleep(LOOK_SECONDS)


def _ask(context: Context) -> Existing:
    token = context.secrets().consul_management[NetworkName.MGMT].get_secret_value()
    urls = [context.consul_url(node) for node in context.servers]
    consul = Consul.any(urls, token, context.consul_ca_file, SECONDS)
    records = ClusterRecords(consul)
    specs = records.nodes()
    return Existing(
        inventory=records.cluster(),
        servers=frozenset(name for name, spec in specs.items() if spec.role == SERVER),
        operations=tuple(ConsulStore(consul).list()),
        versions=tuple(by_node(consul.catalog.checks()).values()),
    )


def refuse_changed(cluster: Cluster, found: Existing) -> None:
    """Raise `GuardRefused` unless the cluster has this inventory."""
    if found.inventory.digest() != cluster.in_order_of(found.inventory).digest():
        raise GuardRefused(
            f"the cluster {cluster.name} already exists, and its desired state differs from this "
            "inventory",
            cure="bob plan shows the differences and bob apply applies them; bob add-node adds a "
            "bare host.",
        )


def reshaped(cluster: Cluster, found: Existing) -> str:
    """Describe how the robot has changed what `bob init` set up, or return "" if it has not."""
    for operation in reversed(found.operations):
        if not _harmless(operation) and operation.state is not State.ABORTED:
            return f"{operation.kind} {operation.target}"
    if found.servers != frozenset(choose_servers(cluster.in_order_of(found.inventory))):
        return f"its servers are {', '.join(sorted(found.servers))}"
    return ""


def _harmless(operation: Operation) -> bool:
    services_only = operation.kind == "deploy-cloud" and not operation.params.get("ceph")
    return services_only or operation.kind in HARMLESS
