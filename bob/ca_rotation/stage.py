"""One stage of a CA rotation: change the stored CAs, then roll them out to nodes and services."""

from __future__ import annotations

from datetime import UTC, datetime

from bob.ca_rotation import records, services
from bob.ca_rotation.records import Rotation
from bob.errors import Permanent
from bob.keys import CERTIFICATES
from bob.members.servers.rolling import NODE_SECONDS
from bob.monitoring import documents
from bob.operations.once import Once, note, recall
from bob.operations.step import OperationContext, Phase
from bob.provision.access import workload_access
from bob.provision.ca_bundles import RETIRE, SIGN, TRUST
from bob.state.view import MEMBER, ClusterView
from bob.upkeep.rotation.certificates import NoteEnd
from bob.upkeep.rotation.roll_out import RollOut
from bob.waiting import Deadline, sleep, wait_for
from healthcheck.findings import Finding, Level

TITLES = {
    TRUST: "Create new CAs, and trust them on all nodes and services",
    SIGN: "Replace every certificate by one from the new CAs",
    RETIRE: "Stop trusting the old CAs",
}
POLL_SECONDS = 20.0  # the web console, the registry and the metrics stores poll for changes
UNFINISHED = Finding(
    Level.WARNING,
    "CA rotation",
    "it is unfinished, so the old CAs may still be trusted",
    "Continue it: bob rotate ca",
)


def unavailable(view: ClusterView) -> list[str]:
    """List the nodes that would miss a stage: those that are down or not in service."""
    return [n for n, spec in view.specs.items() if spec.state != MEMBER or not view.alive(n)]


class _ToAllNodes(RollOut):
    """A rollout that skips no node: one that missed a stage would be locked out by the next."""

    def __init__(self, stage: str) -> None:
        super().__init__()
        self.name = f"{stage}-nodes"

    def nodes(self, context: OperationContext, view: ClusterView) -> list[str]:
        return list(view.specs)


class Stage(Once):
    """Runs one stage. The cluster works at every point of it, so nothing is ever rolled back."""

    attempts = RollOut.attempts

    def __init__(self, name: str) -> None:
        self.name, self.title = name, TITLES[name]

    def run(self, context: OperationContext, deadline: Deadline) -> None:
        known = Rotation.read(context.consul, records.NAME)
        if self.name in known.done or known.finished_by == context.operation.id:
            return
        _await_nodes(context)
        if not recall(context, self.name):
            self._store(context)
            note(context, self.name, True)
        Phase("", "", _ToAllNodes(self.name), NoteEnd()).apply(context, deadline)
        services.reload_balancer(context)
        for name in services.to_restart(context):
            _await_nodes(context)
            services.restart(context, name, self.name)
        services.await_balancer(context)
        sleep(POLL_SECONDS, context.clock)
        _await_nodes(context)
        documents.report(context.consul, records.NAME)
        records.complete(context, self.name, context.operation.id)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if Rotation.read(context.consul, records.NAME).stage:
            documents.report(context.consul, records.NAME, UNFINISHED)

    def _store(self, context: OperationContext) -> None:
        if self.name == TRUST:
            records.create_successors(context, datetime.now(UTC))
        records.advance(context, self.name)
        workloads = workload_access(context.records.authorities().nomad)
        context.consul.acl.ensure_auth_method(workloads.auth_method)
        # libvirt and the registry reload the CA when their node's certificate changes.
        context.records.delete_tree(CERTIFICATES)


def _await_nodes(context: OperationContext) -> None:
    """Wait briefly until all nodes are in service, or fail.

    The wait is short because the robot repairs nothing while this operation runs.
    """
    wait_for(
        lambda: not unavailable(context.view()),
        what="every node in service",
        deadline=Deadline(NODE_SECONDS, context.clock),
        interval=2.0,
        late=Permanent,
        cure="Bring back or remove the node that bob status names, then run: bob rotate ca",
    )
