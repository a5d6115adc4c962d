"""`bob db backup`, which the robot also asks for by itself: one more backup of the database."""

from __future__ import annotations

from collections.abc import Iterable

from bob.clients.consul import Consul
from bob.database.backups import choose, name_of, time_of
from bob.database.state import SERVICE, look
from bob.database.work import BACKUPS, PORT, RESTORED, SECONDS, SERVER, TRY_MEMORY, Part, Work
from bob.errors import BobError, PreflightRefused, UsageError
from bob.operations.kind import Kind
from bob.operations.record import Request
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.services.places import may_hold
from bob.services.release import release_of
from bob.services.specs import read_spec
from bob.state import backups
from bob.state.backups import Backup
from bob.state.operator_context import KnownNode
from bob.state.view import ClusterView
from bob.waiting import Deadline
from inventory import NetworkName, Node

DRIVER = "docker"


class MakeBackup(Step[OperationContext]):
    """One node copies its server's data, another one keeps it and runs a server with it."""

    name = "backup"
    title = "Back up the database to another node, and verify the backup"
    timeout = SECONDS

    def probe(self, context: OperationContext) -> Probe:
        name = name_of(context.operation.id)
        known = backups.read(context.consul, SERVICE).backups
        return DONE if any(each.id == name for each in known) else needed("there is no backup yet")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        known, name = backups.read(context.consul, SERVICE), name_of(context.operation.id)
        work = work_of(context, "backup")
        database, view = look(context.consul), context.view()
        refuse_plain(database.plain)
        source, keeper = choose(database, may_hold(view, DRIVER), known)
        to = f"{address(view.cluster.nodes, keeper)}:{PORT}"
        label = {"backup": name, "cluster": view.cluster.name, "service": SERVICE, "node": source}
        label["release"] = release_of(context.consul)
        others = [each.id for each in known.backups[-max(known.kept - 1, 0) :]]
        parts = (
            Part(source, "send", {"to": to, "label": label}, SERVER),
            Part(
                keeper,
                "keep",
                {"at": to, "backup": name, "others": others},
                {**BACKUPS, **RESTORED},
                TRY_MEMORY,
            ),
        )
        context.say(f"{source} copies the database to {keeper}")
        done = work.carry_out(parts, deadline, context.say)["keep"]
        made = Backup(
            id=name,
            node=done["node"],
            source=done["label"]["node"],
            made=time_of(name),
            bytes=done["bytes"],
            tables=done["tables"],
            release=label["release"],
        )
        kept = max(known.kept, 1)
        backups.change(
            context.records,
            SERVICE,
            lambda now: now.model_copy(update={"backups": (*now.backups, made)[-kept:]}),
        )

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        work_of(context, "backup").end()


class MakeOne(Kind):
    """The target is the service."""

    name = "db-backup"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """Not the service: a backup of a large database must not hold up what people want."""
        return (f"backup/{SERVICE}",)

    def check(self, request: Request, view: ClusterView) -> None:
        deployed(request, view)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (MakeBackup(),)


def deployed(request: Request, view: ClusterView) -> None:
    """Raise `UsageError` when there is no database."""
    if request.target != SERVICE or SERVICE not in view.services:
        raise UsageError(
            f"the service {SERVICE} is not deployed", cure=f"Deploy it: bob deploy {SERVICE}"
        )


def refuse_plain(plain: tuple[str, ...]) -> None:
    """An image of an older Bob has no program that copies a database while it runs."""
    if plain:
        raise PreflightRefused(
            f"the database on {', '.join(plain)} was deployed by an older version of Bob without "
            "backups",
            cure=f"bob deploy {SERVICE} keeps its data and adds backups.",
        )


def address(nodes: Iterable[Node | KnownNode], node: str) -> str:
    """Where a node is reached by the others."""
    found = next(each for each in nodes if each.name == node)
    return str(found.addresses[NetworkName.MGMT])


def work_of(context: OperationContext, word: str) -> Work:
    """The job of Nomad by which an operation works, the same under each leader."""
    return Work(context.nomad, job_name(context.operation.id, word), image_of(context.consul))


def job_name(operation: str, word: str) -> str:
    """How such a job is called."""
    return f"database-{word}-{operation.lower()}"


def image_of(consul: Consul) -> str:
    """What the servers run in: it has all programs, and is on the nodes already."""
    spec = read_spec(consul, SERVICE)
    if spec is None or spec.image is None:
        raise BobError(f"the service {SERVICE} is not deployed")
    return spec.image


KIND = MakeOne()
