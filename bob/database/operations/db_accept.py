"""`bob db accept`: the operator picks the node to bootstrap from when no choice is safe."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from bob.database import vms
from bob.database.state import EXPLAIN, RECORDS, SERVICE, Database, look, refusal
from bob.errors import PreflightRefused, Temporary, UsageError
from bob.operations.kind import DATA_LOSS, Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.catalogue import own_catalogue
from bob.state.view import ClusterView
from bob.waiting import Deadline
from galera_bootstrap.facts import dump
from galera_bootstrap.situation import ACCEPTED, HISTORY, NODES

BEGIN_SECONDS = 900.0  # a large database must first replay its log


class Record(Step[OperationContext]):
    """Writes the decision that the nodes wait for. They delete it once writes resume."""

    name = "record"
    title = "Record which node to bootstrap from"

    def probe(self, context: OperationContext) -> Probe:
        database = look(context.consul)
        if database.writer or database.now.accepted == context.target:
            return DONE
        return needed("it is not recorded yet")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        _judge(context, gone=False)
        context.records.put(RECORDS + ACCEPTED, context.target)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        if look(context.consul).now.accepted == context.target:
            context.records.put(RECORDS + ACCEPTED, None)


class RecordEmpty(Step[OperationContext]):
    """Marks the history as never written to, so that the nodes bootstrap an empty database.

    The write succeeds only if every node still reports no data. Data that turns up later is not
    overwritten: a node sets aside whatever the others lack.
    """

    name = "record"
    title = "Allow an empty database to be bootstrapped"
    final = True

    def probe(self, context: OperationContext) -> Probe:
        database = look(context.consul)
        history = database.now.history
        if database.running or (history and not history.opened):
            return DONE
        return needed("the nodes are still waiting for the old data")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        records = context.consul.kv.list(RECORDS)
        history = _judge(context, gone=True).now.history
        if history is None:
            raise Temporary("the nodes bootstrap automatically")
        anew = replace(history, cluster="", seed=context.target, opened=0, writers=())
        txn = context.consul.txn()
        for entry in records:
            if entry.key == RECORDS + HISTORY:
                txn.cas(entry.key, dump(anew), entry.modify_index)
            elif entry.key.startswith(RECORDS + NODES):
                txn.check_index(entry.key, entry.modify_index)
        if not context.leader.commit(txn).ok:
            raise Temporary("a node's state has changed")


def _judge(context: OperationContext, *, gone: bool) -> Database:
    """Return the current database state, or raise if the request no longer applies to it."""
    database = look(context.consul)
    if refused := refusal(database, context.target):
        raise refused
    if database.gone is not gone:
        now = "all data is gone" if database.gone else "some node has data"
        raise PreflightRefused(f"{now} now, so this decision no longer applies", cure=EXPLAIN)
    return database


class Begin(Step[OperationContext]):
    """Waits for a writer. The other nodes join automatically and set diverged data aside."""

    name = "begin"
    title = "Wait until the database accepts writes again"
    timeout = BEGIN_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        database = look(context.consul)
        if database.writer:
            return DONE
        told = database.decisions.get(context.target)
        return needed(f"{context.target}: {told.why if told else 'no report'}")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self.wait_until_done(context, deadline, cure="bob db explain", interval=1.0)


class Accept(Kind):
    """Bootstraps the database from the target node.

    The operation records who decided, when, and which risks they accepted. The parameter `empty`
    bootstraps an empty database after all data has been lost.
    """

    name = "db-accept"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """Lock the data but not the service: a deployment may be waiting for this decision."""
        return (f"data/{SERVICE}",)

    def check(self, request: Request, view: ClusterView) -> None:
        if request.target not in view.specs:
            raise UsageError(f"there is no node {request.target}", cure="List them: bob status")

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        if request.params.get("empty"):
            yield SafetyCheck(
                DATA_LOSS,
                "no database node has any data: the cloud would start empty, without its users, "
                "networks, images and VMs",
                cure="If a disk is just not mounted, mount it. If there is a backup: bob db "
                "restore.",
            )
            return
        yield SafetyCheck(
            DATA_LOSS,
            f"writes that other nodes have and {request.target} lacks will be lost",
            cure="Compare the nodes: bob db explain. A node that is off may have newer data: bring "
            "it back first.",
        )

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        if request.params.get("empty"):
            known = own_catalogue().extended(view.catalogue)
            deployed = known.in_order(*(name for name in view.services if name in known.names()))
            theirs = [each.name for each in deployed if SERVICE in each.depends]
            if theirs:
                yield (
                    "services create their tables at start-up. Restart them afterwards, in this "
                    f"order (bob service restart): {', '.join(theirs)}"
                )
        else:
            yield from vms.warnings(view)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        if request.params.get("empty"):  # Nova then knows no VMs, so it starts none
            return (RecordEmpty(), Begin())
        return (vms.HoldCompute(), Record(), Begin(), vms.ReconcileVms())


KIND = Accept()
