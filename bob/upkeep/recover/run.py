"""Run `bob recover-quorum`: survey the servers, then record and run the operation, or resume it."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import replace
from functools import partial

import bob
from bob.clients.api import ask_early
from bob.clients.ssh import make_fleet
from bob.operations.engine import Engine, Observer
from bob.operations.file_store import FileStore, alone
from bob.operations.record import Operation, State, new_id, requester
from bob.operations.step import Need, records_of
from bob.state.operator_context import Context
from bob.upkeep.recover.context import RecoverContext, inventory_of
from bob.upkeep.recover.steps import STEPS, Survivors
from bob.upkeep.recover.survey import Survey, judge, look, voters_of
from inventory import Cluster

KIND = "recover-quorum"
SCOPE = "servers"

Ask = Callable[[Survey], None]


def recover(
    known: Context, observer: Observer, accepted: Collection[str], ask: Ask
) -> Operation | None:
    """Restore the quorum and return the operation, or None if every Raft cluster has a leader.

    `ask` receives the survey before anything is changed, and may raise to cancel. An unfinished
    operation resumes with its recorded survivors, unless its survey is outdated.

    Raises `ScopeHeld` if another process is running the same command. A `peers.json` left behind by
    a concurrent run would split the cluster when its server restarts, possibly weeks later.
    """
    cluster = inventory_of(known.folder)
    with alone(known.folder, cluster.name):
        return _recover(known, cluster, observer, accepted, ask)


def _recover(
    known: Context, cluster: Cluster, observer: Observer, accepted: Collection[str], ask: Ask
) -> Operation | None:
    store = FileStore(known.folder / "ops")
    context = RecoverContext(known, cluster, make_fleet(cluster, known.folder), store)
    try:
        operation = _taken_up(context, observer)
        if operation is None:
            survey = look(cluster, context.fleet, context.networks, context.nomad)
            if not survey.broken:
                return None
            judge(survey, accepted)
            ask(survey)
            operation = _recorded(store, context, survey, accepted)
        running = replace(context, operation=operation)
        return Engine(store, STEPS, observer).run(operation.id, running)
    finally:
        context.fleet.close()


def _taken_up(context: RecoverContext, observer: Observer) -> Operation | None:
    """Return the unfinished operation, if any. An outdated one is rolled back instead."""
    store = context.store
    if (active := store.active(SCOPE)) is None:
        return None
    operation, version = store.read(active)
    begun = replace(context, operation=operation)
    if operation.state is not State.ABORTING and not _outdated(context, begun):
        return operation
    store.write(operation.with_state(State.ABORTING), version)
    Engine(store, STEPS, observer).abort(active, begun)
    return None


def _outdated(context: RecoverContext, begun: RecoverContext) -> bool:
    """Return whether the unfinished operation's list of survivors no longer applies.

    This is so if a Raft cluster reports other voters (it was never reset, or has healed), or if a
    survivor has since been lost, so that they cannot form the quorum together. Once the survivors
    have a leader, whatever returning servers report is ignored.
    """
    if Survivors().probe(begun).need is Need.DONE:
        return False
    rafts = [ask_early(partial(context.client(u).operator.raft, stale=True)) for u in begun.units]
    known = [voters_of(raft, context.cluster) for raft in rafts if raft]
    if any(voters - set(begun.survivors) for voters in known):
        return True
    there, silent = context.fleet.attempt(lambda host: host.run(":"), begun.survivors)
    return bool(there and silent)  # if no survivor responds, a rollback is impossible


def _recorded(
    store: FileStore, context: RecoverContext, survey: Survey, accepted: Collection[str]
) -> Operation:
    operation = Operation(
        id=new_id(),
        kind=KIND,
        target=context.cluster.name,
        scopes=(SCOPE,),
        inventory=context.cluster.digest(),
        requested_by=requester(),
        bob_version=bob.__version__,
        accepted=tuple(accepted),
        params={
            "survivors": list(survey.survivors),
            "lost": list(survey.lost),
            "units": [raft.unit for raft in survey.broken],
        },
        steps=records_of(STEPS),
    )
    store.create(operation)
    return operation
