"""`bob db restore`: restore the database from a backup.

The backup is unpacked and verified with a test server while the current database keeps serving.
Only then do all servers stop. Each node sets its data aside, one starts from the restored data, and
the others sync from it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Any

from bob.database import vms
from bob.database.backups import name_of
from bob.database.operations.db_backup import (
    DRIVER,
    address,
    deployed,
    refuse_plain,
    work_of,
)
from bob.database.state import RECORDS, SERVICE, Database, look
from bob.database.work import BACKUPS, HOST, PORT, RESTORED, SECONDS, TRY_MEMORY, Part
from bob.errors import BobError, Conflict, LockLost, Permanent, PreflightRefused, UsageError
from bob.operations.kind import DATA_LOSS, Kind, SafetyCheck
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.jobs import register_as_planned
from bob.services.places import may_hold
from bob.services.specs import remember_version
from bob.state import backups
from bob.state.backups import Backups, Restored
from bob.state.view import ClusterView
from bob.waiting import Deadline
from galera_bootstrap.facts import EPOCHS_KEPT, History, dump
from galera_bootstrap.situation import HISTORY

STOP_SECONDS, BEGIN_SECONDS = 300.0, 900.0
COPIES = {**BACKUPS, **RESTORED}


def mine(context: OperationContext) -> Restored | None:
    """Return this operation's progress, or None until the backup has been unpacked."""
    found = backups.read(context.consul, SERVICE).restored
    return found if found and found.operation == context.operation.id else None


def note(context: OperationContext, restored: Restored | None) -> None:
    """Record the progress of the restore."""

    def noted(known: Backups) -> Backups:
        return known.model_copy(update={"restored": restored})

    backups.change(context.records, SERVICE, noted)


def aside(context: OperationContext) -> str:
    """Return the directory under /var/lib/bob/mariadb-aside that gets each node's old data."""
    return f"before-restore-{name_of(context.operation.id)}"


def _made(context: OperationContext) -> Restored:
    """Return this operation's progress, for steps that require the unpacked backup."""
    if made := mine(context):
        return made
    raise Permanent("the restored copy is gone", cure="Start the restore again.")


class Unfold(Step[OperationContext]):
    """Unpacks and verifies the backup on a database node, preferably the one that stores it."""

    name = "unfold"
    title = "Prepare and verify the backup while the database keeps running"
    timeout = SECONDS

    def probe(self, context: OperationContext) -> Probe:
        return DONE if mine(context) else needed("the backup is not prepared yet")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        backup, keeper = (context.operation.params[name] for name in ("backup", "node"))
        database, view = look(context.consul), context.view()
        refuse_plain(database.plain)
        ready = may_hold(view, DRIVER)
        if keeper not in ready:
            raise PreflightRefused(
                f"{keeper} holds the backup and is down", cure="Bring it back: bob status"
            )
        node = place(database, ready, keeper)
        if node != keeper:
            self._carry(context, deadline, view, backup, keeper, node)
        part = Part(node, "unfold", {"backup": backup}, COPIES, TRY_MEMORY)
        done = _do(context, "unfold", (part,), deadline)["unfold"]
        made = Restored(
            operation=context.operation.id,
            node=done["node"],
            cluster=done["cluster"],
            number=done["number"],
        )
        note(context, made)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        for word in ("carry", "unfold"):
            work_of(context, word).end()
        if made := mine(context):
            _do(context, "clear", (Part(made.node, "clear", {}, RESTORED),), deadline)
            note(context, None)

    def _carry(
        self,
        context: OperationContext,
        deadline: Deadline,
        view: ClusterView,
        backup: str,
        keeper: str,
        node: str,
    ) -> None:
        at = f"{address(view.cluster.nodes, node)}:{PORT}"
        others = [each.id for each in backups.read(context.consul, SERVICE).backups]
        parts = (
            Part(keeper, "send", {"to": at, "backup": backup}, BACKUPS),
            Part(node, "keep", {"at": at, "backup": backup, "others": others}, COPIES, TRY_MEMORY),
        )
        _do(context, "carry", parts, deadline)


class StopServers(Step[OperationContext]):
    """Stops all servers. A survivor would be ahead of the backup, and the others would join it."""

    name = "stop"
    title = "Stop the database on all nodes"
    timeout = STOP_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        made = mine(context)
        if made and made.swapped:
            return DONE
        job = context.nomad.jobs.get(SERVICE)
        if job and not job["Stop"]:
            return needed("it is running")
        running = [a for a in context.nomad.state.allocations(SERVICE) if not a.over]
        return needed(f"it is still running on {running[0].node_name}") if running else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        context.nomad.jobs.deregister(SERVICE)
        self.wait_until_done(context, deadline, interval=0.5)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        start(context)


class Swap(Step[OperationContext]):
    """Swaps in the restored data on the seed only, so the others can resume if it is lost."""

    name = "swap"
    title = "Set one node's data aside, and swap in the restored data"
    timeout = 600.0

    def probe(self, context: OperationContext) -> Probe:
        made = mine(context)
        return DONE if made and made.placed else needed("the current data is still in place")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        made = _made(context)
        history = begun(look(context.consul).now.history, made)
        what = {"name": aside(context), "epoch": history.epoch}
        _do(context, "swap", (Part(made.node, "swap", what, HOST),), deadline)
        note(context, made.model_copy(update={"placed": True}))

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Swap the old data back. A node that is down sets the restored data aside on return."""
        work_of(context, "swap").end()
        made = mine(context)
        if made and made.node in may_hold(context.view(), DRIVER):
            _do(
                context,
                "back",
                (Part(made.node, "back", {"name": aside(context)}, HOST),),
                deadline,
            )
            note(context, made.model_copy(update={"placed": False}))


class Commit(Step[OperationContext]):
    """Records the restored cluster in the history, which makes the other nodes' data obsolete."""

    name = "commit"
    title = "Set the other nodes' data aside"
    timeout = 600.0
    final = True

    def probe(self, context: OperationContext) -> Probe:
        made = mine(context)
        return (
            DONE if made and made.swapped else needed("the other nodes still have the current data")
        )

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        made, database = _made(context), look(context.consul)
        history = begun(database.now.history, made)
        context.records.put(RECORDS + HISTORY, dump(history).decode())
        ready = may_hold(context.view(), DRIVER)
        others = [node for node in database.members if node in ready and node != made.node]
        if others:
            parts = tuple(Part(node, "swap", {"name": aside(context)}, HOST) for node in others)
            try:
                _do(context, "aside", parts, deadline)
            except (LockLost, Conflict):
                raise
            except BobError as error:  # nodes also do it unaided, using more disk space
                context.say(f"not set aside everywhere yet: {error}")
        note(context, made.model_copy(update={"swapped": True}))


class StartServers(Step[OperationContext]):
    """Starts the servers. The node with the restored data bootstraps; the others sync from it."""

    name = "start"
    title = "Start the database, and wait until it accepts writes"
    timeout = BEGIN_SECONDS

    def probe(self, context: OperationContext) -> Probe:
        job = context.nomad.jobs.get(SERVICE)
        if job is None or job["Stop"]:
            return needed("it is stopped")
        database = look(context.consul)
        return DONE if database.writer else needed("there is no writer yet")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        start(context)
        self.wait_until_done(context, deadline, cure="bob db explain", interval=1.0)


class Follow(Step[OperationContext]):
    """Waits until every available node has the restored data."""

    name = "follow"
    title = "Wait until every node is synced"
    timeout = SECONDS

    def probe(self, context: OperationContext) -> Probe:
        database, ready = look(context.consul), may_hold(context.view(), DRIVER)
        for name in database.members:
            if name in ready and not database.has_joined(name):
                told = database.decisions.get(name)
                return needed(f"{name}: {told.why if told else 'starting'}")
        return DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self.wait_until_done(context, deadline, cure="bob db explain", interval=1.0)


class Restore(Kind):
    """Restores the backup `backup`, stored on `node`. The target is the service."""

    name = "db-restore"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        return (f"service/{SERVICE}", f"data/{SERVICE}", f"backup/{SERVICE}")

    def check(self, request: Request, view: ClusterView) -> None:
        deployed(request, view)
        if request.params.get("node") not in view.specs or not request.params.get("backup"):
            raise UsageError("no node holds this backup", cure="List them: bob db backups")

    def guards(self, request: Request, view: ClusterView) -> Iterable[SafetyCheck]:
        yield SafetyCheck(
            DATA_LOSS,
            f"everything written since the backup {request.params['backup']} will be lost",
            cure="The current data is set aside in /var/lib/bob/mariadb-aside.",
        )
        if (release := request.params.get("other_release")) and "keystone" in view.services:
            yield SafetyCheck(
                "other-release",
                f"the backup has the schemas of OpenStack {release}, which this cloud does not run",
                cure=f"Restore it to a cloud that was deployed with --release {release}.",
            )

    def warnings(self, request: Request, view: ClusterView) -> Iterable[str]:
        yield "services that need the database fail for a minute or more"
        yield from vms.warnings(view)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (
            Unfold(),
            vms.HoldCompute(),
            StopServers(),
            Swap(),
            Commit(),
            StartServers(),
            vms.ReconcileVms(),
            Follow(),
        )


def place(database: Database, ready: Collection[str], keeper: str) -> str:
    """Choose the node to restore on. Raises `PreflightRefused` if no database node is up."""
    able = [name for name in database.members if name in ready]
    if not able:
        raise PreflightRefused("no database node is up", cure="bob db status")
    return keeper if keeper in able else able[0]


def begun(history: History | None, made: Restored) -> History:
    """Return the history with a new epoch for the restored data, superseding all other data."""
    if history and history.cluster == made.cluster:
        return history  # already recorded
    epoch = (history.epoch if history else 0) + 1
    starts = (*(history.starts if history else ()), made.number)[-EPOCHS_KEPT:]
    return History(epoch, made.cluster, starts, made.node, opened=epoch, writers=(made.node,))


def start(context: OperationContext) -> None:
    """Restart the service's Nomad job unchanged, if it is stopped."""
    job = context.nomad.jobs.get(SERVICE)
    if job and job["Stop"]:
        remember_version(context.records, SERVICE, register_as_planned(context.nomad, job))


def _do(
    context: OperationContext, word: str, parts: tuple[Part, ...], deadline: Deadline
) -> dict[str, dict[str, Any]]:
    return work_of(context, word).carry_out(parts, deadline, context.say)


KIND = Restore()
