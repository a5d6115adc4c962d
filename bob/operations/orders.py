"""Operator commands for a recorded operation: pause, resume, retry and abort.

An order only changes the state in the record, by compare-and-set. The leader notices at its next
write or wait and acts on the new state.
"""

from __future__ import annotations

import enum
from collections.abc import Collection, Sequence

from bob.errors import BobError, Conflict, GuardRefused, UsageError
from bob.operations.record import FINISHED, Operation, State, StepState, Store

LAST = "last"
ATTEMPTS = 10  # a busy leader writes at most a few times per second


class Order(enum.StrEnum):
    """An operator's command to an operation."""

    PAUSE = "pause"
    RESUME = "resume"
    RETRY = "retry"
    ABORT = "abort"


LEADS_TO = {
    Order.PAUSE: State.PAUSED,
    Order.RESUME: State.RUNNING,
    Order.RETRY: State.RUNNING,
    Order.ABORT: State.ABORTING,
}
FROM = {
    Order.PAUSE: frozenset({State.PENDING, State.RUNNING}),
    Order.RESUME: frozenset({State.PAUSED}),
    Order.RETRY: frozenset({State.FAILED}),
    Order.ABORT: frozenset({State.PENDING, State.RUNNING, State.PAUSED, State.FAILED}),
}
DONE_ALREADY = {
    Order.PAUSE: frozenset({State.PAUSED}),
    Order.RESUME: frozenset({State.PENDING, State.RUNNING}),
    Order.RETRY: frozenset({State.PENDING, State.RUNNING}),
    Order.ABORT: frozenset({State.ABORTING, State.ABORTED}),
}


def ordered(operation: Operation, order: Order) -> Operation:
    """Return the operation with `order` applied, or the same object if nothing changes.

    Raises `UsageError` if the order is invalid in the current state, and `GuardRefused` for an
    abort after the point of no return.
    """
    if operation.state in DONE_ALREADY[order]:
        return operation
    if operation.state not in FROM[order]:
        raise _senseless(operation, order)
    if order is Order.ABORT and not operation.abortable:
        step = next(s for s in operation.steps if s.final and s.state is not StepState.PENDING)
        raise GuardRefused(
            f"{_name(operation)} cannot be aborted: it is past the point of no return "
            f"(“{step.title}” has started)",
            cure=_forward(operation),
        )
    return operation.with_state(LEADS_TO[order])


def give(
    store: Store, operation_id: str, order: Order, accepted: Collection[str] = ()
) -> tuple[Operation, bool]:
    """Apply an order to the stored record. Return the record and whether it changed.

    `accepted` adds to the safety checks already accepted. Raises like `ordered`.
    """
    for _ in range(ATTEMPTS):
        operation, version = store.read(operation_id)
        changed = ordered(operation, order)
        if changed is operation:
            return operation, False
        changed = changed.with_accepted(accepted)
        try:
            store.write(changed, version)
        except Conflict:  # the leader wrote in between
            continue
        return changed, True
    raise Conflict(f"operation {operation_id} is changing too fast to {order} it")


def find(operations: Sequence[Operation], text: str) -> Operation:
    """Find an operation by its id, a unique prefix or suffix of it, or `last`.

    Raises `UsageError` unless exactly one matches.
    """
    if text == LAST and operations:
        return max(operations, key=lambda operation: operation.id)
    word = text.upper()
    found = [o for o in operations if o.id == word]
    found = found or [o for o in operations if o.id.startswith(word) or o.id.endswith(word)]
    if len(found) == 1:
        return found[0]
    if found:
        ids = ", ".join(f"{o.id} ({o.kind} {o.target})" for o in found[:5])
        raise UsageError(
            f"{text} matches {len(found)} operations: {ids}", cure="Give more of the id."
        )
    raise UsageError(f"there is no operation {text}", cure="List them: bob op ls --all")


def _senseless(operation: Operation, order: Order) -> BobError:
    return UsageError(
        f"{_name(operation)} is {operation.state}, so there is nothing to {order}",
        cure=_forward(operation),
    )


def _forward(operation: Operation) -> str:
    """Suggest the command that fits the operation's current state."""
    if operation.state is State.FAILED:
        order = Order.ABORT if operation.taking_back else Order.RETRY
        return f"To continue it: bob op {order} {operation.id}"
    if operation.state is State.PAUSED:
        return f"To continue it: bob op resume {operation.id}"
    if operation.state in FINISHED:
        return f"See what it did: bob op show {operation.id}"
    return f"Follow it with: bob op watch {operation.id}"


def _name(operation: Operation) -> str:
    return f"{operation.kind} {operation.target} ({operation.id})"
