"""`bob db backup`: back up the database. The robot also submits this on a schedule."""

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
    """Streams one node's data to another, which stores it and verifies it by a test restore."""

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
    """Takes one backup. The target is the service."""

    name = "db-backup"

    def scopes(self, request: Request, view: ClusterView) -> tuple[str, ...]:
        """Lock the backups only, so that a long backup does not block service operations."""
        return (f"backup/{SERVICE}",)

    def check(self, request: Request, view: ClusterView) -> None:
        deployed(request, view)

    def steps(self, request: Request) -> tuple[Step[OperationContext], ...]:
        return (MakeBackup(),)


def deployed(request: Request, view: ClusterView) -> None:
    """Raise `UsageError` unless the database is deployed."""
    if request.target != SERVICE or SERVICE not in view.services:
        raise UsageError(
            f"the service {SERVICE} is not deployed", cure=f"Deploy it: bob deploy {SERVICE}"
        )


def refuse_plain(plain: tuple[str, ...]) -> None:
    """Refuse instances deployed by an older Bob, whose image cannot take online backups."""
    if plain:
        raise PreflightRefused(
            f"the database on {', '.join(plain)} was deployed by an older version of Bob without "
            "backups",
            cure=f"bob deploy {SERVICE} keeps its data and adds backups.",
        )


def address(nodes: Iterable[Node | KnownNode], node: str) -> str:
    """Return a node's management address."""
    found = next(each for each in nodes if each.name == node)
    return str(found.addresses[NetworkName.MGMT])


def work_of(context: OperationContext, word: str) -> Work:
    """Return the Nomad job for one phase of the operation. Its id survives a leader change."""
    return Work(context.nomad, job_name(context.operation.id, word), image_of(context.consul))


def job_name(operation: str, word: str) -> str:
    """Return the Nomad job id for one phase of an operation."""
    return f"database-{word}-{operation.lower()}"


def image_of(consul: Consul) -> str:
    """Return the servers' image, which has all the tools and is already on the nodes."""
    spec = read_spec(consul, SERVICE)
    if spec is None or spec.image is None:
        raise BobError(f"the service {SERVICE} is not deployed")
    return spec.image


KIND = MakeOne()
