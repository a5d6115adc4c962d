"""Steps whose completion cannot be probed, and notes that survive a leader change."""

from __future__ import annotations

import json
from abc import abstractmethod
from typing import Any

from bob.errors import Conflict, LockLost
from bob.keys import OPERATION_NOTES
from bob.operations.record import StepState, new_id
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.waiting import Deadline

INTERRUPTIONS = (LockLost, Conflict)
"""Errors meaning that the operation is no longer ours. Never handle them as failures."""


class Once(Step[OperationContext]):
    """A step that is done when the record says so. If interrupted, it reruns from the start."""

    timeout = 1800.0
    _over = False

    @abstractmethod
    def run(self, context: OperationContext, deadline: Deadline) -> None:
        """Perform the step. Must be idempotent."""

    def probe(self, context: OperationContext) -> Probe:
        done = self._over or context.operation.step(self.name).state is StepState.DONE
        return DONE if done else needed("it has not run yet")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self.run(context, deadline)
        self._over = True


def recall(context: OperationContext, name: str) -> Any:
    """Return the value stored by `note`, or None."""
    entry = context.consul.kv.get(_key(context, name), consistent=True)
    return entry.json() if entry else None


def note(context: OperationContext, name: str, value: Any) -> None:
    """Store a JSON value until the operation has ended. Only the robot can read it."""
    context.records.put(_key(context, name), json.dumps(value))


def start_task(context: OperationContext, node: str, kind: str, **args: Any) -> None:
    """Start a new task, even if this operation has already run an identical one."""
    context.tasks.start(node, kind, kind, args | {"nonce": new_id()})


def run_task(
    context: OperationContext, node: str, kind: str, seconds: float, **args: Any
) -> dict[str, Any]:
    """Start a new task and return its result.

    A task that times out is withdrawn, so that it cannot start later.
    """
    start_task(context, node, kind, seconds=seconds, **args)
    return await_task(context, node, kind, Deadline(seconds, context.clock))


def await_task(
    context: OperationContext, node: str, kind: str, deadline: Deadline
) -> dict[str, Any]:
    """Wait for the result of `start_task`, withdrawing the task on timeout."""
    try:
        return context.tasks.wait(node, kind, deadline)
    finally:
        if deadline.passed():
            context.tasks.give_up(node, kind)


def _key(context: OperationContext, name: str) -> str:
    return f"{OPERATION_NOTES}{context.operation.id}.{name}"
