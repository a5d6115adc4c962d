"""Steps that no probe can judge, and what they have to remember for the next leader."""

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
"""The operation is no longer ours: never handle these as a failure."""


class Once(Step[OperationContext]):
    """Done when the operation's record says so. An interrupted one runs again from its start."""

    timeout = 1800.0
    _over = False

    @abstractmethod
    def run(self, context: OperationContext, deadline: Deadline) -> None:
        """Do it. Safe to repeat."""

    def probe(self, context: OperationContext) -> Probe:
        done = self._over or context.operation.step(self.name).state is StepState.DONE
        return DONE if done else needed("it has not run yet")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        self.run(context, deadline)
        self._over = True


def recall(context: OperationContext, name: str) -> Any:
    """What `note` has stored; None if nothing."""
    entry = context.consul.kv.get(_key(context, name), consistent=True)
    return entry.json() if entry else None


def note(context: OperationContext, name: str, value: Any) -> None:
    """Store a JSON value until the operation has ended. Only the robot can read it."""
    context.records.put(_key(context, name), json.dumps(value))


def start_task(context: OperationContext, node: str, kind: str, **args: Any) -> None:
    """Start a task anew, also if this operation has run the same one before."""
    context.tasks.start(node, kind, kind, args | {"nonce": new_id()})


def run_task(
    context: OperationContext, node: str, kind: str, seconds: float, **args: Any
) -> dict[str, Any]:
    """The same, and its result. One that times out is withdrawn, so that it cannot start later."""
    start_task(context, node, kind, seconds=seconds, **args)
    return await_task(context, node, kind, Deadline(seconds, context.clock))


def await_task(
    context: OperationContext, node: str, kind: str, deadline: Deadline
) -> dict[str, Any]:
    """The result of `start_task`."""
    try:
        return context.tasks.wait(node, kind, deadline)
    finally:
        if deadline.passed():
            context.tasks.give_up(node, kind)


def _key(context: OperationContext, name: str) -> str:
    return f"{OPERATION_NOTES}{context.operation.id}.{name}"
