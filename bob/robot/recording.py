"""Writes step states and progress messages to the record of a running operation.

Both go through one writer, because the engine's writes are conditional on the record's version and
each progress message creates a new version.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence

from bob.clients.http import Unreachable
from bob.errors import BobError, Conflict
from bob.operations.record import FINISHED, ConsulStore, Operation, State, StepRecord, StepState
from bob.robot.epoch import Interrupt
from bob.waiting import Clock

SAY_SECONDS = 2.0  # between message writes, since each is a Raft commit


class Telling:
    """An `Observer` that turns engine events into progress messages in the record."""

    def __init__(self, writer: RecordWriter) -> None:
        self._writer = writer

    def started(self, step: StepRecord, reason: str) -> None:
        """Set the progress message, to be written together with the step's start."""
        self._writer.enter(step.name)
        if not self._writer.parallel:  # otherwise the table of steps shows it
            self._writer.said = f"{step.title}: {reason}" if reason else step.title

    def retrying(self, step: StepRecord, error: BobError, delay: float) -> None:
        waits = "waiting for Consul or Nomad: " if isinstance(error, Unreachable) else ""
        self._writer.enter(step.name)
        self._writer.say(f"{step.title}: {waits}{error}; retrying in {delay:.0f} s")

    def finished(self, step: StepRecord, applied: bool) -> None:
        """Do nothing: the engine records the end of the step itself."""


class RecordWriter:
    """The engine's `RecordStore` for one operation and one worker.

    If the worker must stop, raises `Conflict` before the next step starts. `version` is the last
    known version; `said` is the latest progress message, whether written yet or not.
    """

    def __init__(self, store: ConsulStore, interrupt: Interrupt, clock: Clock) -> None:
        self._store = store
        self._interrupt = interrupt
        self._clock = clock
        self._changing = threading.RLock()
        self._written = ""
        self._next = clock.now()
        self._steps: tuple[StepRecord, ...] | None = None
        self.parallel = False
        self._local = threading.local()
        self._progress: dict[str, str] = {}  # by step
        self.operation: Operation | None = None
        self.version = 0
        self.said = ""

    def expect(self, steps: Sequence[StepRecord], *, parallel: bool = False) -> None:
        """Set the steps of this version of Bob, which another version's record may lack.

        With `parallel`, each running step has its own progress message.
        """
        self._steps, self.parallel = tuple(steps), parallel

    def enter(self, step: str) -> None:
        """Attribute the calling thread's subsequent progress messages to this step."""
        self._local.step = step

    def read(self, operation_id: str) -> tuple[Operation, int]:
        """Read the record, dropping steps that this version lacks and adding new ones."""
        with self._changing:
            operation, self.version = self._store.read(operation_id)
            if self._steps is not None:
                known = {step.name: step for step in operation.steps}
                steps = tuple(known.get(step.name, step) for step in self._steps)
                operation = operation.model_copy(update={"steps": steps})
            self.operation = operation
            self.said = self._written = operation.said
            return operation, self.version

    def write(self, operation: Operation, version: int) -> int:
        """Write the record. Ignores `version`, which progress messages may have outdated."""
        with self._changing:
            if self._begins_a_step(operation):
                self._interrupt.check()
            if operation.state in FINISHED:
                self.said = ""
            operation = operation.model_copy(update={"said": self.said})
            self._put(operation)
            if operation.state is State.ABORTING:
                self._interrupt.check()
            return self.version

    def say(self, text: str) -> None:
        """Set the progress message. If rate-limited, a later `say` or `flush` writes it."""
        with self._changing:
            if not self.parallel:
                self.said = text
            elif self._progress.get(step := getattr(self._local, "step", "")) != text:
                self.said = self._progress[step] = text
        self.flush()

    def flush(self) -> None:
        """Write a pending progress message, unless the last write was too recent."""
        with self._changing:
            made = self.operation
            due = made and self.said != self._written and self._clock.now() >= self._next
            if not made or not due:
                return
            try:
                self._put(made.model_copy(update={"said": self.said}))
            except Unreachable:  # the next write carries it
                self._next = self._clock.now() + SAY_SECONDS

    def fail(self, operation_id: str, error: BobError) -> None:
        """Mark the operation `failed` for a reason outside its steps.

        Raises `Conflict` if it is finished or paused.
        """
        with self._changing:
            operation, _ = self.read(operation_id)
            if operation.state in (State.PENDING, State.FAILED):
                operation = operation.with_state(State.RUNNING)
            if operation.state not in (State.RUNNING, State.ABORTING):
                raise Conflict(f"operation {operation_id} is {operation.state}")
            self.said = f"{str(error).rstrip('.')}. {error.cure}" if error.cure else str(error)
            changed = {"said": self.said, "failures": operation.failures + 1}
            self._put(operation.with_state(State.FAILED).model_copy(update=changed))

    def _put(self, operation: Operation) -> None:
        for step in operation.steps if self.parallel else ():
            said = self._progress.get(step.name, "") if step.state is StepState.RUNNING else ""
            operation = operation.with_step(step.model_copy(update={"said": said}))
        self.version = self._store.write(operation, self.version)
        self.operation = operation
        self._written = operation.said
        self._next = self._clock.now() + SAY_SECONDS

    def _begins_a_step(self, operation: Operation) -> bool:
        before = self.operation.steps if self.operation else ()
        at_work = {step.name for step in before if step.state is StepState.RUNNING}
        return any(
            step.state is StepState.RUNNING and step.name not in at_work for step in operation.steps
        )
