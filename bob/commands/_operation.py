"""The shared flow of commands that request an operation: check, confirm, submit and watch.

Exit codes: 0 done or nothing to do, 1 failed, 2 to 6 refused with nothing recorded, 7 timed out
waiting, 8 detached while the robot continues (`--detach`, Ctrl-C).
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
    from bob.actions.audit import Entry
    from bob.operations.kind import Kind, Submitted
    from bob.operations.record import ConsulStore, Operation, Request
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
    """The options shared by all commands that request an operation, in `--help` order."""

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
        """Request the operation `kind` on `target`, and wait unless there is nothing to do.

        `question` is the confirmation prompt, shown before anything is recorded; it defaults to the
        kind and target. `params` must be JSON values without secrets. `prepare` runs just before
        the request is recorded, to store data that the record must not contain. Errors map to the
        exit codes in the module docstring.
        """
        from bob.operations.record import Request

        self.submit(Request(kind, target, dict(params or {})), question, prepare)

    def submit(
        self,
        request: Request,
        question: str = "",
        prepare: Callable[[], object] | None = None,
        audited: Entry | None = None,
    ) -> None:
        """Like `run`, for a request that is already built. `audited` goes into the audit log."""
        request = replace(request, accepted=tuple(self.accept or ()))
        context = load_context(self.cluster)
        submitted = record(context, request, yes=self.yes, question=question, prepare=prepare)
        if isinstance(submitted, str):
            _say_done(context, submitted, self.output)
            return
        if audited:
            from bob.actions import audit

            audit.add(context.management(), replace(audited, operation=submitted.operation.id))
        self.watch(context, submitted.operation, attached=submitted.attached)

    def watch(self, context: Context, recorded: Operation, *, attached: bool = False) -> None:
        """Wait for an operation, unless `--detach` was given, and print it."""
        more = {"cluster": context.cluster, "attached": attached}
        if self.detach:
            print_operation(recorded, self.output, **more)
            raise unfinished(recorded.id)
        finish(attend(context, recorded.id), self.output, **more)


def operation(*, cluster_first: bool = False) -> Callable[[Verb], Verb]:
    """Return a decorator that expands a command's `options` parameter into the shared options.

    `--help` lists them at that parameter's position, `--cluster` first if `cluster_first` is set.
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
    """Check, confirm and submit a request, or return why there is nothing to do.

    With `show`, print its steps before prompting.
    """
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
        refuse_held(store, scopes, request.target)  # the scope's holder may be about to change that
        return reason
    view = once_fit(kind, request, view, look, lambda text: console.err.print(escape(text)))
    if reason := kind.done(request, view):  # Nomad may not have responded the first time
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
    """Submit the request. Repeating the command of a failed operation retries that operation."""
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
    """Print the operation's steps, warnings and accepted safety checks."""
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
    """Submit a request and wait. Return the operation's id, or None if there was nothing to do.

    Does not prompt: the calling command has already done so, before making its own changes.
    """
    from bob.operations.watch import failure

    submitted = record(context, request, yes=True)
    if isinstance(submitted, str):
        return None
    if error := failure(attend(context, submitted.operation.id)):
        raise error
    return submitted.operation.id


def quietly(context: Context, request: Request, doing: str) -> None:
    """Run a read-only operation like `follow`, but show only a spinner."""
    from bob.operations import watch

    with console.err.status(doing):
        submitted = record(context, request, yes=True, show=False)
        if not isinstance(submitted, str):
            *_, last = watch.follow(context.consul(), submitted.operation.id, Deadline(1800.0))
            if error := watch.failure(last.operation):
                raise error
