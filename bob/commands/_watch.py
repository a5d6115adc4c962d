"""Terminal output for operations: lists, details and live progress."""

from __future__ import annotations

import datetime
import json
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.console import Group, RenderableType
from rich.markup import escape
from rich.table import Table

from bob import console
from bob.console import Format
from bob.durations import timestamp
from bob.errors import Unfinished

if TYPE_CHECKING:
    from bob.clients.consul import Consul
    from bob.operations.record import Operation
    from bob.operations.watch import Sight
    from bob.state.operator_context import Context

WATCH_SECONDS = 24 * 3600.0  # longer than any operation; the robot enforces its own deadlines

TimeoutOption = Annotated[
    float | None,
    typer.Option(
        "--timeout", min=0, metavar="SECONDS", help="Stop watching after this time (exits 7)."
    ),
]
SCHEMA = "bob/operation/1"
ROTATE_CA = "rotate-ca"
MARKS = {
    "pending": " ",
    "running": "[cyan]…[/]",
    "done": "[green]✓[/]",
    "failed": "[red]✗[/]",
    "undone": "[yellow]↩[/]",
}
COLOURS = {"done": "green", "failed": "red", "paused": "yellow", "aborted": "dim"}


def attend(context: Context, operation_id: str, timeout: float | None = None) -> Operation:
    """Watch an operation, then refresh the workstation's context."""
    from bob.state.operator_refresh import refresh

    def renew() -> Consul | None:
        before = context.secrets(), context.trusted()
        found = refresh(context)
        return found.consul() if (found.secrets(), found.trusted()) != before else None

    try:
        return watch(context.consul(), operation_id, timeout, renew)
    finally:
        refresh(context)


def watch(
    consul: Consul,
    operation_id: str,
    timeout: float | None = None,
    renew: Callable[[], Consul | None] = lambda: None,
    through: str = "",
) -> Operation:
    """Show an operation's progress on stderr until it, or the step `through`, finishes.

    If Consul rejects the token, `renew` may return a client with a new one. Raises `Unfinished` on
    Ctrl-C and `DeadlinePassed` after `timeout` seconds; the robot continues in both cases.
    """
    from bob.clients.http import Refused, Untrusted
    from bob.operations.watch import follow
    from bob.waiting import Deadline

    view = _Live() if console.err.is_terminal else _Plain()
    deadline = Deadline(WATCH_SECONDS if timeout is None else timeout)
    try:
        with view:
            while True:
                try:
                    for sight in follow(consul, operation_id, deadline):
                        view.show(sight)
                        if sight.operation.kind == ROTATE_CA:
                            renew()  # learn the new CA before the servers use it
                        if through and sight.operation.step(through).finished:
                            break
                    return sight.operation
                except (Refused, Untrusted):  # the operation may have replaced tokens or CAs
                    if (renewed := renew()) is None:
                        raise
                    consul = renewed
    except KeyboardInterrupt:
        raise unfinished(operation_id) from None


def unfinished(operation_id: str) -> Unfinished:
    """Build the error for a command that exits while its operation continues."""
    return Unfinished(
        f"operation {operation_id} is recorded but not finished; the robot continues",
        cure=f"Follow it with: bob op watch {operation_id}",
    )


def finish(operation: Operation, output: Format, **more: Any) -> None:
    """Print an operation's result, and raise its error if it did not succeed."""
    from bob.operations.watch import failure

    print_operation(operation, output, **more)
    if error := failure(operation):
        raise error


class _Plain:
    """Progress output without a terminal: one line per change."""

    def __init__(self) -> None:
        from bob.operations.watch import Repeats

        self._last: Sight | None = None
        self._repeats = Repeats()

    def __enter__(self) -> _Plain:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def show(self, sight: Sight) -> None:
        """Print the changes since the last call."""
        from bob.operations.watch import lines

        for line in lines(self._last, sight, time.time(), self._repeats):
            console.err.print(escape(line))
        self._last = sight


class _Live:
    """Progress output redrawn in place: one line per step, then the robot's status."""

    def __init__(self) -> None:
        from rich.live import Live

        self._sight: Sight | None = None
        self._live = Live(
            console=console.err, refresh_per_second=4, get_renderable=self._draw, transient=False
        )

    def __enter__(self) -> _Live:
        return self

    def __exit__(self, *_: object) -> None:
        self._live.stop()

    def show(self, sight: Sight) -> None:
        """Update the display."""
        self._sight = sight
        self._live.start(refresh=True)

    def _draw(self) -> RenderableType:
        return screen(self._sight, time.time()) if self._sight else ""


def print_operation(operation: Operation, output: Format, **more: Any) -> None:
    """Print an operation on stdout, as JSON or a one-line summary."""
    sentence = f"{operation.kind} {operation.target}: {operation.state}  ({operation.id})"
    view = {"schema": SCHEMA, **more, "operation": operation.model_dump(mode="json")}
    console.emit(view, output, lambda: console.out.print(escape(sentence)))


def screen(sight: Sight, now: float) -> RenderableType:
    """Render an operation's steps and the robot's status as of `now` (Unix time)."""
    from bob.operations.watch import note

    said = note(sight, now)
    if any(said == step.said for step in sight.operation.steps):
        said = ""
    steps = _steps(sight.operation, datetime.datetime.fromtimestamp(now, datetime.UTC))
    return Group(_head(sight.operation), steps, f"[dim]{escape(said)}[/]" if said else "")


def draw_record(operation: Operation) -> None:
    """Print an operation's full record."""
    facts = {
        "requested by": operation.requested_by,
        "begun": timestamp(_begun(operation).timestamp()),
        "holds": ", ".join(operation.scopes),
        "with": "\n".join(_parameters(operation.params)),
        "accepted": ", ".join(operation.accepted),
        "epoch": str(operation.epoch),
        "said": operation.said,
        "failed at": operation.cause,
    }
    console.out.print(_head(operation))
    for name, value in facts.items():
        for number, line in enumerate(value.splitlines()):
            console.out.print(f"  [dim]{'' if number else name:13}[/]{escape(line)}")
    console.out.print(_steps(operation, datetime.datetime.now(datetime.UTC)))


def _parameters(params: Mapping[str, Any], prefix: str = "") -> Iterator[str]:
    """Yield `name=value` for each parameter. Nested ones get dotted names."""
    for name, value in params.items():
        if value and isinstance(value, dict):
            yield from _parameters(value, f"{prefix}{name}.")
        else:
            text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
            yield f"{prefix}{name}={text}"


def draw_list(operations: Sequence[Operation], left_out: int) -> None:
    """Print a table of operations."""
    if not operations:
        console.out.print("No operations yet.")
        return
    table = Table(box=None, pad_edge=False, header_style="bold")
    for title in ("ID", "OPERATION", "STATE", "STEPS", "STARTED (UTC)"):
        table.add_column(title, no_wrap=title != "OPERATION", overflow="fold")
    for operation in operations:
        table.add_row(*_cells(operation))
    console.out.print(table)
    for operation in operations:
        if now := _now(operation):
            console.out.print(f"{escape(_name(operation))}: [dim]{escape(now)}[/]")
    if left_out:
        console.out.print(f"[dim]{left_out} older ones: bob op ls --all[/]")


def _head(operation: Operation) -> str:
    return f"[bold]{escape(_name(operation))}[/]: {_state(operation)}  [dim]{operation.id}[/]"


def _steps(operation: Operation, now: datetime.datetime) -> Table:
    from bob.operations.watch import seconds

    table = Table.grid(padding=(0, 1))
    for step in operation.steps:
        took = seconds(step, now) if step.attempts else None
        again = f" [yellow](attempt {step.attempts})[/]" if step.attempts > 1 else ""
        duration = f"[dim]{took:.1f} s[/]" if took is not None else ""
        said = f"[dim]{escape(step.said)}[/]"
        mark = "[yellow]![/]" if step.state == "done" and step.warnings else MARKS[step.state]
        table.add_row(mark, escape(step.title) + again, duration, said)
        for warning in step.warnings:
            table.add_row("", f"[yellow]{escape(warning)}[/]", "")
        if step.error and step.state != "done":
            table.add_row("", f"[red]{escape(step.error)}[/]", "")
    return table


def _cells(operation: Operation) -> list[str]:
    done = sum(step.state == "done" for step in operation.steps)
    return [
        operation.id,
        escape(_name(operation)),
        _state(operation),
        f"{done}/{len(operation.steps)}",
        f"{_begun(operation):%Y-%m-%d %H:%M}",
    ]


def _now(operation: Operation) -> str:
    """Return what an operation is waiting for or failed with, or "" if it has finished."""
    waiting = operation.waiting_for
    if waiting is None or operation.state in ("done", "aborted"):
        return ""
    return waiting.error or operation.said or waiting.title


def _name(operation: Operation) -> str:
    return f"{operation.kind} {operation.target}"


def _state(operation: Operation) -> str:
    return f"[{COLOURS.get(operation.state, 'cyan')}]{operation.state}[/]"


def _begun(operation: Operation) -> datetime.datetime:
    """Return the request time, which is encoded in the operation's ULID."""
    from ulid import ULID

    return ULID.from_str(operation.id).datetime.astimezone(datetime.UTC)
