"""A cluster that looks after itself: `bob init` must not undo what its robot has done since."""

from __future__ import annotations

from dataclasses import dataclass

from bob import logs
from bob.clients.consul import Consul
from bob.errors import BobError, GuardRefused, Temporary
from bob.operations.record import ConsulStore, Operation, State
from bob.state.cluster_records import ClusterRecords
from bob.state.operator_context import Context
from bob.state.view import SERVER
from bob.waiting import Deadline, sleep
from inventory import Cluster, NetworkName
from inventory.model import choose_servers

SECONDS = 2.5  # a cluster that does not answer is one to work on
LOOK_SECONDS = 0.5
# Operations that change nothing of what `bob init` puts on hosts.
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
    """What a cluster says of itself: its inventory, its servers, its operations."""

    inventory: Cluster
    servers: frozenset[str]
    operations: tuple[Operation, ...]


def look(cluster: str, patience: float) -> Existing | None:
    """Ask the cluster of that name; None when it is not known here, or gives no answer within
    `patience` seconds: one that is busy must not be taken for none."""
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
    """What the robot has made otherwise than `bob init` would; empty when nothing."""
    for operation in reversed(found.operations):
        if not _harmless(operation) and operation.state is not State.ABORTED:
            return f"{operation.kind} {operation.target}"
    if found.servers != frozenset(choose_servers(cluster.in_order_of(found.inventory))):
        return f"its servers are {', '.join(sorted(found.servers))}"
    return ""


def _harmless(operation: Operation) -> bool:
    services_only = operation.kind == "deploy-cloud" and not operation.params.get("ceph")
    return services_only or operation.kind in HARMLESS
