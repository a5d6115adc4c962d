"""Operations, whether from the CLI, the robot or the console, and the console's other actions."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from ulid import ULID

from bob.actions.audit import Entry
from bob.actions.users import NotFound
from bob.operations import orders
from bob.operations.record import FINISHED, Operation, State, StepState
from bob.web.site import Tasks
from bob.web.views.paging import Number, Paging, cut
from bob.web.visit import AsPerson, Visit


@dataclass(frozen=True)
class TaskStep:
    """A step of a task. `seconds` is null until it has finished."""

    title: str
    state: str
    seconds: float | None
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True)
class Task:
    """An operation or a console action.

    `state` is as in `bob op ls`, except that a task rolled back after an `error` shows as failed.
    """

    id: str
    title: str
    user: str
    at: float
    state: str
    finished: bool
    command: str
    operation: str
    vm: str
    steps: list[TaskStep]
    log: list[str]
    error: str
    orders: list[str]


@dataclass(frozen=True)
class TaskList:
    """A page of tasks: unfinished ones first, then the newest."""

    tasks: list[Task]
    paging: Paging


Pair = tuple[Entry, Operation | None]


def _title(operation: Operation) -> str:
    return f"{operation.kind} {operation.params.get('name', operation.target)}"


def _pairs(visit: Visit) -> list[Pair]:
    known = visit.read(visit.state.tasks) or Tasks()
    operations = {each.id: each for each in known.operations}
    linked = {each.operation for each in known.entries}
    others = (
        Entry(each.id, each.requested_by, _title(each), "", operation=each.id)
        for each in known.operations
        if each.id not in linked
    )
    own = (each for each in (*known.entries, *others) if visit.user.sees(each.project))
    pairs = [(each, operations.get(each.operation)) for each in own]
    return sorted(pairs, key=lambda p: (bool(p[1] and p[1].state not in FINISHED), p[0].id))[::-1]


def _steps(operation: Operation) -> Iterator[TaskStep]:
    for step in operation.steps:
        took = (
            (step.finished - step.started).total_seconds()
            if step.started and step.finished
            else None
        )
        failed = f"“{step.title}”" in operation.cause  # even if it has since been rolled back
        state = StepState.FAILED if failed else step.state
        yield TaskStep(step.title, state.value, took, step.warnings)


def _task(entry: Entry, operation: Operation | None) -> Task:
    head = entry.id, entry.title, entry.user, ULID.from_str(entry.id).timestamp
    links = entry.command, entry.operation, entry.vm
    if operation is None:
        state = "expired" if entry.operation else "failed" if entry.error else "done"
        return Task(*head, state, True, *links, [], [*entry.log], entry.error, [])
    state, finished = operation.state, operation.state in FINISHED
    errors = [step.error for step in operation.steps if step.state is StepState.FAILED]
    error = (errors[0] if errors else operation.cause).removeprefix(f"“{entry.title}”: ")
    possible = [order.value for order, states in orders.FROM.items() if state in states]
    possible = [each for each in possible if operation.abortable or each != orders.Order.ABORT]
    log = [*entry.log] or [operation.said] * bool(operation.said and not finished)
    shown = State.FAILED if finished and error else state
    return Task(*head, shown.value, finished, *links, [*_steps(operation)], log, error, possible)


def recent(visit: Visit, count: int, vm: str = "") -> list[Task]:
    """Return the latest tasks, optionally of one VM, for embedding in another page."""
    return [_task(*pair) for pair in [p for p in _pairs(visit) if vm in ("", p[0].vm)][:count]]


def tasks(visit: AsPerson, page: Number = 1) -> TaskList:
    """All tasks. Members see only their project's."""
    pairs, paging = cut(_pairs(visit), page)
    return TaskList([_task(*each) for each in pairs], paging)


def task(visit: AsPerson, task: str) -> Task:
    """One task, by its id or by that of its operation."""
    visit.need(visit.state.tasks)
    for entry, operation in _pairs(visit):
        if task in (entry.id, entry.operation) and operation:
            return _task(entry, operation)
    # A task recorded a moment ago may not be cached yet.
    if (found := visit.state.site.task(task)) and visit.user.sees(found[0].project):
        return _task(*found)
    raise NotFound("there is no such task", cure="Only the newest are kept.")
