"""`bob op`: list, watch, pause, resume, retry and abort operations."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._operation import DetachOption
from bob.commands._watch import (
    SCHEMA,
    TimeoutOption,
    attend,
    draw_list,
    draw_record,
    finish,
    print_operation,
    unfinished,
)
from bob.console import Format, OutputOption, YesOption

if TYPE_CHECKING:
    from bob.clients.consul import Consul
    from bob.operations.orders import Order
    from bob.operations.record import ConsulStore, Operation
    from bob.state.operator_context import Context

LIST_SCHEMA = "bob/operations/1"
RECENT = 10

IdArgument = Annotated[
    str,
    typer.Argument(metavar="ID", help="An operation id, its prefix or suffix, or `last`."),
]

app = typer.Typer(no_args_is_help=True, help="List, watch, pause, retry and abort operations.")


def register(parent: typer.Typer) -> None:
    """Add `bob op …`."""
    parent.add_typer(app, name="op")


@app.command("ls")
def list_operations(
    limit: Annotated[
        int, typer.Option(min=0, help="How many finished operations to show.")
    ] = RECENT,
    every: Annotated[bool, typer.Option("--all", help="Show all recorded operations.")] = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """List running and recent operations, newest first."""
    from bob.operations.record import FINISHED

    context = load_context(cluster)
    known = sorted(_store(context.consul()).list(), key=lambda o: o.id, reverse=True)
    recent = [operation for operation in known if operation.state in FINISHED]
    kept = {operation.id for operation in (recent if every else recent[:limit])}
    shown = [o for o in known if o.state not in FINISHED or o.id in kept]
    view = {
        "schema": LIST_SCHEMA,
        "cluster": context.cluster,
        "operations": [operation.model_dump(mode="json") for operation in shown],
        "left_out": len(known) - len(shown),
    }
    console.emit(view, output, lambda: draw_list(shown, len(known) - len(shown)))


@app.command()
def show(
    id: IdArgument = "last", cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Show one operation with its steps."""
    context, operation = _find(cluster, id)
    view = {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "operation": operation.model_dump(mode="json"),
    }
    console.emit(view, output, lambda: draw_record(operation))


@app.command("watch")
def watch_operation(
    id: IdArgument = "last",
    timeout: TimeoutOption = None,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Follow an operation and exit with its exit code. Ctrl-C does not stop it."""
    context, operation = _find(cluster, id)
    made = attend(context, operation.id, timeout)
    finish(made, output, cluster=context.cluster)


@app.command()
def pause(
    id: IdArgument = "last", cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Pause an operation. It keeps its locks."""
    from bob.operations.orders import Order

    _give(cluster, id, Order.PAUSE, output)


@app.command()
def resume(
    id: IdArgument = "last", cluster: ClusterOption = None, output: OutputOption = Format.TEXT
) -> None:
    """Resume a paused operation."""
    from bob.operations.orders import Order

    _give(cluster, id, Order.RESUME, output)


@app.command()
def retry(
    id: IdArgument = "last",
    detach: DetachOption = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Retry a failed operation from the failed step."""
    from bob.operations.orders import Order

    context, operation = _give(cluster, id, Order.RETRY, Format.TEXT, quiet=True)
    if detach:
        print_operation(operation, output, cluster=context.cluster)
        raise unfinished(operation.id)
    finish(attend(context, operation.id), output, cluster=context.cluster)


@app.command()
def abort(
    id: IdArgument = "last",
    yes: YesOption = False,
    detach: DetachOption = False,
    cluster: ClusterOption = None,
    output: OutputOption = Format.TEXT,
) -> None:
    """Roll back an operation, unless it is past its point of no return.

    New services that are already up keep running.
    """
    from bob.members.removal.local import forget_here
    from bob.operations.orders import Order, ordered
    from bob.operations.record import State
    from bob.services.specs import recorded_by

    context, operation = _find(cluster, id)
    ordered(operation, Order.ABORT)  # refuse before prompting
    name = f"{operation.kind} {operation.target} ({operation.id})"
    console.confirm(f"Abort and roll back {name}?", yes=yes)
    _, operation = _give(context.cluster, operation.id, Order.ABORT, Format.TEXT, quiet=True)
    if detach:
        print_operation(operation, output, cluster=context.cluster)
        raise unfinished(operation.id)
    made = attend(context, operation.id)
    if made.state is State.ABORTED:
        if made.kind == "add-node" and not made.params.get("again"):
            forget_here(context, made.target)  # drop local state cached while the node was joining
        stay = sorted(recorded_by(context.consul(), made.id))
        print_operation(made, output, cluster=context.cluster, stay=stay)
        if stay:
            console.err.print(
                f"Services that were already up keep running: {', '.join(stay)}. To remove them "
                f"too: bob undeploy {stay[0] if len(stay) == 1 else 'SERVICE'}"
            )
    else:
        finish(made, output, cluster=context.cluster)


def _store(consul: Consul) -> ConsulStore:
    from bob.operations.record import ConsulStore

    return ConsulStore(consul)


def _find(cluster: str | None, text: str) -> tuple[Context, Operation]:
    from bob.operations.orders import find

    context = load_context(cluster)
    return context, find(_store(context.consul()).list(), text)


def _give(
    cluster: str | None, text: str, order: Order, output: Format, *, quiet: bool = False
) -> tuple[Context, Operation]:
    """Apply an order to an operation and, unless `quiet`, print its new state."""
    from bob.operations.orders import give

    context, found = _find(cluster, text)
    operation, changed = give(_store(context.requests()), found.id, order)
    if not changed and not quiet:
        console.err.print(f"It was already {operation.state}.")
    if not quiet:
        print_operation(operation, output, cluster=context.cluster, changed=changed)
    return context, operation
