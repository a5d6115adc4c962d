"""One run of `bob recover-quorum`: look, judge, record, and carry it out, or go on with it."""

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
    """Bring back a quorum; None when every raft has a leader.

    `ask` is given what was found before anything is changed, and raises to stop it. An operation
    that was begun is taken up with its survivors, unless what it found can be judged anew.
    Raises `ScopeHeld` when another process does the same now: a list of peers that it leaves behind
    would split the cluster when its server restarts, weeks later.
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
    """The operation that was begun, if any; one that is outdated is taken back."""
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
    """A raft answers that counts others than the survivors: it was not made anew, or has healed.

    Or one of the survivors is lost by now: then they never lead together. Once they do, it does not
    matter what the lost ones say when they come back.
    """
    if Survivors().probe(begun).need is Need.DONE:
        return False
    rafts = [ask_early(partial(context.client(u).operator.raft, stale=True)) for u in begun.units]
    known = [voters_of(raft, context.cluster) for raft in rafts if raft]
    if any(voters - set(begun.survivors) for voters in known):
        return True
    there, silent = context.fleet.attempt(lambda host: host.run(":"), begun.survivors)
    return bool(there and silent)  # without any answer nothing could be taken back there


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
