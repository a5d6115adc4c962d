"""Following and describing an operation's progress. A watcher may attach or detach at any time.

The record is followed with blocking reads, so a watcher costs one pending request. A watch survives
leader changes of both the robot and Consul: it keeps the last state until Consul responds again.

The functions that describe progress are pure and take one record or two consecutive ones.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from bob.clients.consul import Consul
from bob.clients.consul.kv import leader_of
from bob.clients.http import Refused, Unreachable
from bob.errors import BobError, DeadlinePassed, Permanent, UsageError
from bob.keys import LEADER_KEY, OPERATIONS, PAUSE_KEY
from bob.operations.record import FINISHED, Operation, State, StepRecord, StepState, find
from bob.state.pause import RUNS_WHILE_PAUSED, Pause, parse_pause
from bob.waiting import Deadline, sleep

AT_REST = FINISHED | {State.FAILED}
LOOK_SECONDS = (
    2.0  # maximum delay in noticing a leader change or pause, which the record does not show
)
RETRY_SECONDS = 0.5
DETAILS_SECONDS = 120.0
NOBODY = "there is no leader; it continues once one is elected"
REFUSED_SECONDS = 5.0  # a new Consul leader may briefly reject a valid token


@dataclass(frozen=True)
class Sight:
    """A snapshot of a watched operation. `leader` is the leading node, "" for none.

    If `trouble` is set, it says why Consul is not responding, and the other fields are stale.
    """

    operation: Operation
    leader: str = ""
    pause: Pause | None = None
    trouble: str = ""

    @property
    def over(self) -> bool:
        """Whether the operation has finished or failed."""
        return self.operation.state in AT_REST


def follow(consul: Consul, operation_id: str, deadline: Deadline) -> Iterator[Sight]:
    """Yield the current state and then each change, until the operation finishes or fails.

    Raises `UsageError` if there is no such operation, and `DeadlinePassed` on timeout.
    """
    index = 0
    seen: Sight | None = None
    patience = Deadline(REFUSED_SECONDS, deadline.clock)
    while True:
        try:
            sight, index = _look(consul, operation_id, index, min(LOOK_SECONDS, deadline.left()))
            patience = Deadline(REFUSED_SECONDS, deadline.clock)
        except (Unreachable, Refused) as error:
            if isinstance(error, Refused) and patience.passed():
                raise
            index = 0
            if seen is None:
                if deadline.passed() or patience.passed():
                    raise
                sleep(RETRY_SECONDS, deadline.clock)
                continue
            sight = replace(seen, trouble=error.message)
            sleep(RETRY_SECONDS, deadline.clock)
        if sight != seen:
            yield sight
        if sight.over:
            return
        seen = sight
        if deadline.passed():
            made = sight.operation
            raise DeadlinePassed(
                f"{made.kind} {made.target} has not finished after {deadline.seconds:.0f} s",
                cure=f"The robot continues. Follow it with: bob op watch {made.id}",
            )


def _look(consul: Consul, operation_id: str, index: int, wait: float) -> tuple[Sight, int]:
    key = OPERATIONS + operation_id
    read = consul.kv.read(key, index=index, wait=max(wait, 0.01))
    entry = read.value or find(consul, operation_id)
    if entry is None:
        raise UsageError(f"there is no operation {operation_id}", cure="List them: bob op ls --all")
    operation = Operation.model_validate_json(entry.value)
    if operation.state in AT_REST:
        return Sight(operation), read.index
    stop = consul.kv.get(PAUSE_KEY)
    sight = Sight(
        operation,
        leader_of(consul.kv.get(LEADER_KEY)),
        parse_pause(stop.value) if stop else None,
    )
    return sight, read.index


def note(sight: Sight, now: float) -> str:
    """Return why the operation is stalled, or else its progress message. `now` is Unix time."""
    made = sight.operation
    if sight.over:
        return ""
    if sight.trouble:
        return f"Consul is not responding: {sight.trouble}"
    if not sight.leader:
        return NOBODY
    if sight.pause and sight.pause.in_force(now) and made.kind != RUNS_WHILE_PAUSED:
        return f"the robot is {sight.pause.sentence}. To resume: bob resume"
    if made.state is State.PAUSED:
        return f"paused. To continue: bob op resume {made.id}"
    return made.said


class Repeats:
    """Suppresses repeated progress messages about the same wait.

    Parallel steps report in turn. The details in parentheses change constantly during normal
    progress, so they are printed again only once a wait has become long.
    """

    def __init__(self) -> None:
        self._printed: dict[str, tuple[float, set[str]]] = {}

    def is_new(self, message: str, now: float) -> bool:
        """Whether to print this message; if so, it is remembered."""
        wait = message.partition(" (")[0]
        at, known = self._printed.get(wait, (float("-inf"), set()))
        if message in known or now - at < DETAILS_SECONDS:
            return False
        self._printed[wait] = now, known | {message}
        return True


def lines(
    before: Sight | None, after: Sight, now: float, repeats: Repeats | None = None
) -> list[str]:
    """Describe what changed, for an output that cannot be redrawn."""
    known = {step.name: step for step in before.operation.steps} if before else {}
    steps = after.operation.steps
    told = [
        line
        for step in steps
        for line in _step_lines(known.get(step.name), step, named=_overlaps(step, steps))
    ]
    state = after.operation.state
    if state is not State.RUNNING and (before is None or before.operation.state is not state):
        told.append(state.value)
    said = note(after, now)
    over = tuple(f"{step.title}:" for step in after.operation.steps if step.finished)
    new = said and not said.startswith(over) and (before is None or said != note(before, now))
    if new and (repeats is None or said != after.operation.said or repeats.is_new(said, now)):
        running = [step.title for step in steps if step.state is StepState.RUNNING]
        heading = f"{running[0]}: " if len(running) == 1 else ""
        told.append(f"    {said.removeprefix(heading)}")
    return told


def seconds(step: StepRecord, now: datetime.datetime) -> float | None:
    """Return a step's duration so far, or None if it has not started."""
    if step.started is None:
        return None
    return max(0.0, ((step.finished or now) - step.started).total_seconds())


def failure(operation: Operation) -> BobError | None:
    """Return the error to report for a failed or aborted operation, or None otherwise."""
    what = f"{operation.kind} {operation.target}"
    if operation.state is State.ABORTED and operation.cause:
        return Permanent(
            f"{what} was rolled back after a failure at {operation.cause}",
            cure="Fix the cause, then run the command again.",
        )
    if operation.state is State.ABORTED:
        return BobError(f"{what} was aborted", cure=f"See bob op show {operation.id}.")
    if operation.state is not State.FAILED:
        return None
    step = next((s for s in operation.steps if s.state is StepState.FAILED), None)
    reason = f" at “{step.title}”: {step.error}" if step else f": {operation.said}"
    if operation.taking_back:
        cure = f"Fix the cause, then: bob op abort {operation.id}."
        return Permanent(f"the rollback of {what} failed{reason}", cure=cure)
    way = f"Fix the cause, then: bob op retry {operation.id}"
    if operation.abortable:
        way += f"; or roll it back: bob op abort {operation.id}"
    return Permanent(f"{what} failed{reason}", cure=way + ".")


def _overlaps(step: StepRecord, steps: Iterable[StepRecord]) -> bool:
    """Whether another step ran at the same time as this finished one."""
    began, ended = step.started, step.finished
    if began is None or ended is None:
        return False
    return any(
        other is not step
        and other.started is not None
        and other.started < ended
        and (other.finished or ended) > began
        for other in steps
    )


def _step_lines(before: StepRecord | None, step: StepRecord, *, named: bool) -> list[str]:
    same = before is not None and (before.state, before.attempts) == (step.state, step.attempts)
    if same or step.state is StepState.PENDING:
        return []
    if step.state is StepState.RUNNING:
        again = f" (attempt {step.attempts})" if step.attempts > 1 else ""
        why = [f"    last attempt: {step.error}"] if step.error else []
        return [*why, f"==> {step.title}{again}"]
    if step.state is StepState.FAILED:
        return [f"    failed: {step.title}: {step.error}"]
    if step.state is StepState.UNDONE:
        return [f"    rolled back: {step.title}"]
    if not step.attempts:  # nothing had to be done
        return []
    began = [] if before and before.state is StepState.RUNNING else [f"==> {step.title}"]
    took = seconds(step, step.finished or datetime.datetime.now(datetime.UTC))
    done = f"done in {took:.1f} s" if took is not None else "done"
    warnings = [f"    warning: {each}" for each in step.warnings]
    return [*began, *warnings, f"    {done}: {step.title}" if named else f"    {done}"]
