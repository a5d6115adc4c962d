"""Runs the steps of an operation, retries them, and rolls them back.

Each step is probed before it is applied, even if the record says it is done. This detects steps
that a crashed engine left half done, and steps whose effect has since been undone.
"""

from __future__ import annotations

import datetime
import threading
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Generic, Protocol

from bob import logs
from bob.clients.consul.dialect import ACL_NOT_FOUND
from bob.clients.http import Refused, Unreachable
from bob.errors import BobError, Conflict, LockLost, Temporary
from bob.operations.record import Operation, RecordStore, State, StepRecord, StepState
from bob.operations.step import C, Need, Step, confirm_done, possible
from bob.waiting import SYSTEM_CLOCK, Clock, Deadline, sleep, some_ended

BACK_OFF_LIMIT = 30.0
REPLAY_SECONDS = 3.0
STORED_WARNINGS = 10
OUTAGE_BACK_OFF = 1 / 8  # fraction of the outage's duration so far
TAKEN_UP = frozenset({State.PENDING, State.RUNNING, State.FAILED})
TAKEN_BACK = frozenset({State.ABORTING, State.FAILED})


class Observer(Protocol):
    """Callbacks for progress output. `reason` says why the step is needed."""

    def started(self, step: StepRecord, reason: str) -> None:
        """A step is about to be applied."""

    def retrying(self, step: StepRecord, error: BobError, delay: float) -> None:
        """An attempt failed; the next one begins after `delay` seconds."""

    def finished(self, step: StepRecord, applied: bool) -> None:
        """A step is done; `applied` is False when its probe found nothing to do."""


class _Patience:
    """The retry budget of a step.

    An unreachable Consul or Nomad uses up no attempts for `outage` seconds, counted from the first
    such failure since the step last made progress.
    """

    def __init__(self, attempts: int, outage: float, clock: Clock) -> None:
        self._attempts = attempts
        self._seconds, self._clock = outage, clock
        self._outage: Deadline | None = None
        self._failures = 0
        self._reasons: set[str] = set()

    def note(self, reason: str) -> None:
        """Record why a probe found the step needed. A new reason counts as progress."""
        if reason not in self._reasons:
            self._reasons.add(reason)
            self._outage = None

    def after(self, error: Temporary) -> float:
        """Return the seconds until the next attempt, or raise `error` if none is left."""
        if isinstance(error, Unreachable):
            outage = self._outage = self._outage or Deadline(self._seconds, self._clock)
            if left := outage.left():
                grown = min((outage.seconds - left) * OUTAGE_BACK_OFF, BACK_OFF_LIMIT, left)
                return max(error.delay, grown)
        self._failures += 1
        if self._failures >= self._attempts:
            raise error
        return min(error.delay * 2.0 ** min(self._failures - 1, 16), BACK_OFF_LIMIT)


def _retryable(error: Temporary | Refused) -> Temporary:
    """Return the error as a temporary one, or raise it.

    A restarted Consul server rejects valid tokens until it has replayed its Raft log. The client
    detects that itself, except on the ACL endpoints, where the error can mean a missing object.
    """
    if isinstance(error, Temporary):
        return error
    if ACL_NOT_FOUND not in error.message:
        raise error
    return Temporary(error.message, cure=error.cure, delay=REPLAY_SECONDS)


def _abridged(warnings: tuple[str, ...]) -> tuple[str, ...]:
    """Limit the size of a record, as a step may fail on hundreds of hosts."""
    more = len(warnings) - STORED_WARNINGS
    return (*warnings[:STORED_WARNINGS], f"and {more} more") if more > 0 else warnings


def prerequisites(steps: Sequence[Step[Any]]) -> dict[str, frozenset[str]]:
    """Map each step to the steps that it waits for, ignoring any not in this operation."""
    names = [step.name for step in steps]
    return {
        step.name: frozenset(names[:place]).intersection(
            names[place - 1 : place] if step.after is None else step.after
        )
        for place, step in enumerate(steps)
    }


def in_parallel(steps: Sequence[Step[Any]]) -> bool:
    """Whether some of these steps may run at the same time."""
    return any(step.after is not None for step in steps)


class Engine(Generic[C]):
    """Runs the steps of one operation that is already in the store."""

    def __init__(
        self,
        store: RecordStore,
        steps: Sequence[Step[C]],
        observer: Observer,
        clock: Clock = SYSTEM_CLOCK,
        utc: Callable[[], datetime.datetime] = lambda: datetime.datetime.now(datetime.UTC),
        outage: float = 0.0,
    ) -> None:
        """For `outage` seconds, an unreachable server uses up none of a step's attempts."""
        self._store = store
        self._steps = steps
        self._observer = observer
        self._clock = clock
        self._utc = utc
        self._outage = outage
        self._log = logs.get()
        self._writing = threading.Lock()
        self._errors: dict[str, BobError] = {}

    def run(self, operation_id: str, context: C) -> Operation:
        """Run the operation to completion and return its record.

        Raises the `BobError` of a step that fails; the operation is then `failed` and can be run
        again, or `aborting` if it rolls back automatically. An interrupt leaves it `running`, ready
        to be resumed. `LockLost` and `Conflict` leave the record untouched: another process has
        taken over or changed the operation.
        """
        self._take_up(operation_id, TAKEN_UP, State.RUNNING)
        try:
            if in_parallel(self._steps):
                self._run_in_parallel(context)
            else:
                for step in self._steps:
                    self._run_step(step, context)
        except (LockLost, Conflict):
            raise  # another agent writes this record now
        except BobError:
            self._fail()
            raise
        return self._save(self._saved.with_state(State.DONE))

    def abort(self, operation_id: str, context: C) -> Operation:
        """Roll back the steps in reverse order and return the `aborted` record.

        Raises like `run`. A step that cannot be rolled back leaves the operation `failed`.
        """
        operation = self._take_up(operation_id, TAKEN_BACK, State.ABORTING)
        for step in reversed(self._steps):
            stored = operation.step(step.name)
            untouched = stored.state is StepState.PENDING and not step.request_left_traces
            if untouched or stored.state is StepState.UNDONE:
                continue
            try:
                self._undo_step(stored, step, context)
            except (LockLost, Conflict):
                raise
            except BobError as error:
                self._log.error("not rolled back", step=step.name, error=str(error), exc_info=True)
                self._errors[step.name] = error
                self._fail()
                raise
            undone = stored.model_copy(
                update={"state": StepState.UNDONE, "finished": self._utc(), "error": ""}
            )
            operation = self._save(operation.with_step(undone))
        return self._save(operation.with_state(State.ABORTED))

    def _take_up(self, operation_id: str, expected: Collection[State], state: State) -> Operation:
        """Claim the operation. Raises `Conflict` if it has changed since it was listed."""
        operation, self._version = self._store.read(operation_id)
        self._errors.clear()
        if operation.state not in expected:
            raise Conflict(f"operation {operation_id} is {operation.state}")
        return self._save(operation.with_state(state))

    def _run_in_parallel(self, context: C) -> None:
        """Run the steps concurrently, in dependency order.

        After a failure, no further step starts and the running ones are awaited.

        A new leader skips finished steps: overload may have caused the leader change, and more work
        would add to it. A retry after a failure probes all of them.
        """
        stored = self._saved.steps
        failed = any(step.state is StepState.FAILED for step in stored)
        done = {step.name for step in stored if step.state is StepState.DONE and not failed}
        waiting = {n: first for n, first in prerequisites(self._steps).items() if n not in done}
        running: dict[Future[None], str] = {}
        errors: list[BaseException] = []
        with ThreadPoolExecutor(len(self._steps), "step") as pool:
            while running or (waiting and not errors):
                for step in () if errors else self._steps:
                    if step.name in waiting and waiting[step.name] <= done:
                        del waiting[step.name]
                        running[pool.submit(self._run_step, step, context)] = step.name
                for ended in some_ended(running)[0]:
                    done.add(running.pop(ended))
                    errors += filter(None, [ended.exception()])
        if errors:
            raise next((e for e in errors if isinstance(e, LockLost | Conflict)), errors[0])

    def _run_step(self, step: Step[C], context: C) -> None:
        try:
            applied = self._apply(step, context)
            stored = self._saved.step(step.name)
            done = self._change(
                step,
                state=StepState.DONE,
                finished=stored.finished or self._utc(),  # from an earlier run
                error="",
                warnings=_abridged(step.warnings) if applied else stored.warnings,
            )
        except (LockLost, Conflict):
            raise
        except BobError as error:
            self._log.error("step failed", step=step.name, error=str(error), exc_info=True)
            self._errors[step.name] = error
            if in_parallel(self._steps):  # the others may run for minutes: show it now
                self._change(step, state=StepState.FAILED, error=str(error))
            raise
        self._observer.finished(done, applied)

    def _apply(self, step: Step[C], context: C) -> bool:
        """Apply the step until its probe reports done. Return whether it was needed."""
        applied, missed = False, self._saved.step(step.name).error
        patience = _Patience(step.attempts, self._outage, self._clock)
        while True:
            try:
                probe = possible(step, context)
                if probe.need is Need.DONE:
                    return applied
                applied = True
                patience.note(probe.reason)
                self._begin(step, probe.reason, missed)
                step.apply(context, Deadline(step.timeout, self._clock))
                confirm_done(step, context)
                return True
            except (Temporary, Refused) as failure:
                error = _retryable(failure)
                missed = str(error)  # written when the step begins again
                stored = self._saved.step(step.name).model_copy(update={"error": missed})
                self._wait(stored, error, patience.after(error))

    def _undo_step(self, stored: StepRecord, step: Step[C], context: C) -> None:
        patience = _Patience(step.attempts, self._outage, self._clock)
        while True:
            try:
                return step.undo(context, Deadline(step.timeout, self._clock))
            except (Temporary, Refused) as failure:
                error = _retryable(failure)
                self._wait(stored, error, patience.after(error))

    def _wait(self, step: StepRecord, error: Temporary, delay: float) -> None:
        self._observer.retrying(step, error, delay)
        self._log.warning("step retried", step=step.name, error=str(error), delay=delay)
        sleep(delay, self._clock)

    def _begin(self, step: Step[C], reason: str, missed: str) -> None:
        stored = self._saved.step(step.name)
        changes = {
            "state": StepState.RUNNING,
            "attempts": stored.attempts + 1,
            "started": self._utc(),
            "finished": None,
            "error": missed,
        }
        self._observer.started(stored.model_copy(update=changes), reason)
        self._log.info("step started", step=step.name, reason=reason)
        self._change(step, **changes)

    def _change(self, step: Step[C], **changes: object) -> StepRecord:
        """Update one step's record. Thread-safe."""
        with self._writing:
            changed = self._saved.step(step.name).model_copy(update=changes)
            self._save(self._saved.with_step(changed))
        return changed

    def _fail(self) -> None:
        operation = self._saved
        for name, error in self._errors.items():
            failed = {"state": StepState.FAILED, "error": str(error)}
            operation = operation.with_step(operation.step(name).model_copy(update=failed))
        if operation.rolls_back and operation.abortable and not operation.taking_back:
            failed_steps = (each for each in operation.steps if each.state is StepState.FAILED)
            cause = "; ".join(f"“{each.title}”: {each.error}" for each in failed_steps)
            operation = operation.model_copy(update={"cause": cause}).with_state(State.ABORTING)
        else:
            operation = operation.with_state(State.FAILED)
        self._save(operation.model_copy(update={"failures": operation.failures + 1}))

    def _save(self, operation: Operation) -> Operation:
        self._version = self._store.write(operation, self._version)
        self._saved = operation
        return operation
