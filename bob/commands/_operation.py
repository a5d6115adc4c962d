"""How a verb has the robot do something: judge the request, ask, record it, look on.

Exit codes: 0 done or nothing to do, 1 it failed, 2 to 6 refused and nothing recorded, 7 the time
to look on is over, 8 left while the robot goes on (`--detach`, Ctrl-C).
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import wraps
from typing import TYPE_CHECKING, Annotated, Any

import typer
from rich.markup import escape

from bob import console
from bob.commands._cluster import ClusterOption, load_context
from bob.commands._watch import SCHEMA, attend, finish, print_operation, unfinished
from bob.console import Format, OutputOption, YesOption
from bob.waiting import Deadline

if TYPE_CHECKING:
    from bob.operations.kind import Kind, Submitted
    from bob.operations.record import ConsulStore, Request
    from bob.state.operator_context import Context
    from bob.state.view import ClusterView

AcceptOption = Annotated[
    list[str] | None,
    typer.Option(
        "--accept",
        metavar="NAME",
        help="Override the safety check of this name. The override is recorded.",
    ),
]
DetachOption = Annotated[
    bool, typer.Option("--detach", help="Record the request and do not wait for it (exits 8).")
]

Verb = Callable[..., None]


@dataclass(frozen=True, kw_only=True)
class Options:
    """The options that all verbs that request an operation share, in the order of `--help`."""

    accept: AcceptOption = None
    cluster: ClusterOption = None
    yes: YesOption = False
    detach: DetachOption = False
    output: OutputOption = Format.TEXT

    def run(
        self,
        kind: str,
        target: str,
        *,
        question: str = "",
        params: Mapping[str, Any] | None = None,
        prepare: Callable[[], object] | None = None,
    ) -> None:
        """Have the robot do `kind` with `target`; returns when it is done, or was done already.

        `question` is asked before anything is recorded; without one it is made of kind and target.
        `params` are JSON values and nothing secret. `prepare` is done right before the request is
        recorded, for what its record may not hold. Raises as the module says.
        """
        from bob.operations.record import Request

        request = Request(kind, target, dict(params or {}), tuple(self.accept or ()))
        context = load_context(self.cluster)
        submitted = record(context, request, yes=self.yes, question=question, prepare=prepare)
        if isinstance(submitted, str):
            _say_done(context, submitted, self.output)
            return
        more = {"cluster": context.cluster, "attached": submitted.attached}
        if self.detach:
            print_operation(submitted.operation, self.output, **more)
            raise unfinished(submitted.operation.id)
        finish(attend(context, submitted.operation.id), self.output, **more)


def operation(*, cluster_first: bool = False) -> Callable[[Verb], Verb]:
    """Give a command the shared options: its parameter `options` stands for all of `Options`.

    `--help` lists them where that parameter is; with `cluster_first`, `--cluster` leads.
    """
    shared = list(inspect.signature(Options, eval_str=True).parameters.values())
    if cluster_first:
        shared[:2] = reversed(shared[:2])

    def decorate(verb: Verb) -> Verb:
        @wraps(verb)
        def command(**given: Any) -> None:
            options = Options(**{each.name: given.pop(each.name) for each in shared})
            verb(**given, options=options)

        parameters: list[inspect.Parameter] = []
        for own in inspect.signature(verb, eval_str=True).parameters.values():
            parameters += shared if own.name == "options" else [own]
        vars(command)["__signature__"] = inspect.Signature(parameters)
        return command

    return decorate


def record(
    context: Context,
    request: Request,
    *,
    yes: bool,
    question: str = "",
    prepare: Callable[[], object] | None = None,
    show: bool = True,
) -> Submitted | str:
    """Judge, ask and record; or why there is nothing to do. `show`: list its steps first."""
    from bob.operations.kind import kind_of, refuse_guarded, refuse_held, under_way
    from bob.operations.patience import once_fit
    from bob.operations.record import ConsulStore
    from bob.state.cluster_records import sense

    kind = kind_of(request.kind)
    store = ConsulStore(context.requests())

    def look() -> ClusterView:
        return sense({net: context.consul(net) for net in context.networks}, context.nomad())

    view = look()
    scopes = kind.scopes(request, view)
    if prepare is None and under_way(store, request, scopes):
        return _submit(store, request, view)
    if reason := kind.done(request, view):
        refuse_held(store, scopes, request.target)  # what holds it may be about to change that
        return reason
    view = once_fit(kind, request, view, look, lambda text: console.err.print(escape(text)))
    if reason := kind.done(request, view):  # Nomad may have given no answer before
        return reason
    guards = tuple(kind.guards(request, view))
    refuse_guarded(guards, request.accepted)
    refuse_held(store, scopes)
    if show:
        _show(kind, request, view)
    console.confirm(question or f"{request.kind} {request.target}?", yes=yes)
    if prepare is not None:
        prepare()
    return _submit(store, request, view)


def _submit(store: ConsulStore, request: Request, view: ClusterView) -> Submitted:
    """Record the request. One that has failed goes on: whoever repeats a command wants that."""
    from bob.operations.kind import submit
    from bob.operations.orders import Order, give
    from bob.operations.record import State

    made = submit(store, request, view)
    known = made.operation
    if not made.attached:
        return made
    if known.state is not State.FAILED or known.taking_back:
        console.err.print(f"This is already running as operation {known.id}.")
        return made
    console.err.print(f"This failed before as operation {known.id}. Resuming it.")
    return replace(made, operation=give(store, known.id, Order.RETRY, request.accepted)[0])


def _say_done(context: Context, reason: str, output: Format) -> None:
    view = {
        "schema": SCHEMA,
        "cluster": context.cluster,
        "attached": False,
        "done": reason,
        "operation": None,
    }
    console.emit(view, output, lambda: console.out.print(escape(f"{reason}; nothing to do.")))


def _show(kind: Kind, request: Request, view: ClusterView) -> None:
    """What would happen, before it is asked for."""
    what = escape(f"{request.kind} {request.target}")
    console.err.print(f"[bold]{what}[/], cluster {escape(view.cluster.name)}")
    for number, step in enumerate(kind.steps(request), start=1):
        final = " [dim](cannot be aborted from here on)[/]" if step.final else ""
        console.err.print(f"  {number}. {escape(step.title)}{final}")
    for warning in kind.warnings(request, view):
        console.err.print(f"[yellow]warning:[/] {escape(warning)}")
    for guard in kind.guards(request, view):
        console.err.print(f"[yellow]accepted {escape(guard.name)}:[/] {escape(guard.reason)}")


def follow(context: Context, request: Request) -> str | None:
    """Record a request and wait for its end; the operation, or None when nothing was to be done.

    Nothing is asked: the command has done so, before it changed anything itself.
    """
    from bob.operations.watch import failure

    submitted = record(context, request, yes=True)
    if isinstance(submitted, str):
        return None
    if error := failure(attend(context, submitted.operation.id)):
        raise error
    return submitted.operation.id


def quietly(context: Context, request: Request, doing: str) -> None:
    """The same behind a spinner, for an operation that only looks."""
    from bob.operations import watch

    with console.err.status(doing):
        submitted = record(context, request, yes=True, show=False)
        if not isinstance(submitted, str):
            *_, last = watch.follow(context.consul(), submitted.operation.id, Deadline(1800.0))
            if error := watch.failure(last.operation):
                raise error
