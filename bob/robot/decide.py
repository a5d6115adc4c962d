"""The leader's scheduling of operations, its status line and its metrics.

`decide` chooses which operations get a worker, which workers must stop, and when a failed operation
is retried. It is a pure function of the records in `bob/ops/` and the state of our own workers.
"""

from __future__ import annotations

import enum
import time
from collections import Counter, deque
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from math import inf

from bob.operations.record import ROBOT, Operation, State
from bob.state.pause import RUNS_WHILE_PAUSED, Pause

WORKERS = 16  # maximum number of concurrent operations
RESTART_SECONDS = 1.0  # restart delay if the record is unchanged since its worker exited
RETRY_SECONDS = 10.0  # before the first retry of a failed operation; doubles each time
RETRY_LIMIT = 600.0
FAILURES = 3  # after this many, the robot rolls back its own operation if possible
PREFIX = "bob_robot_"
SENTENCE = 500  # characters; a health check's output is shown on one line


class Mode(enum.Enum):
    """What a worker does with an operation."""

    RUN = "run"
    ABORT = "abort"


@dataclass(frozen=True, slots=True)
class ObservedOperation:
    """A record as read: its version, and when this leader first saw that version (seconds)."""

    operation: Operation
    version: int
    since: float = -inf


@dataclass(frozen=True, slots=True)
class Ended:
    """When a worker exited, and the last record version that it knew.

    A lower version was read before the worker's last write and is therefore stale.
    """

    version: int
    at: float


@dataclass(frozen=True)
class Look:
    """The input to `decide`. `workers` maps operation ids to the modes of active workers."""

    operations: Sequence[ObservedOperation]
    workers: Mapping[str, Mode] = field(default_factory=dict)
    ended: Mapping[str, Ended] = field(default_factory=dict)
    paused: bool = False


@dataclass(frozen=True)
class Plan:
    """The output of `decide`.

    `start` lists the runnable operations, most urgent first, to be started as workers become free.
    `interrupt` lists the workers to stop. `again` is when the earliest delay expires.
    """

    start: tuple[tuple[str, Mode], ...] = ()
    interrupt: tuple[str, ...] = ()
    again: float = inf


def decide(look: Look, now: float) -> Plan:
    """Plan which workers to start and stop.

    `now` is on the same clock as `ObservedOperation.since` and `Ended.at`.
    """
    if look.paused:
        exempt = [seen for seen in look.operations if seen.operation.kind == RUNS_WHILE_PAUSED]
        ids = {seen.operation.id for seen in exempt}
        plan = decide(replace(look, operations=exempt, paused=False), now)
        return replace(
            plan, interrupt=(*plan.interrupt, *(w for w in look.workers if w not in ids))
        )
    urgent: list[tuple[str, Mode]] = []
    others: list[tuple[str, Mode]] = []
    interrupt: list[str] = []
    again = inf
    for seen in sorted(look.operations, key=_turn):
        name, state = seen.operation.id, seen.operation.state
        working = look.workers.get(name)
        ended = look.ended.get(name)
        if working:
            if state is State.PAUSED or (state is State.ABORTING and working is not Mode.ABORT):
                interrupt.append(name)
            continue
        mode = _mode(seen.operation)
        if mode is None or (ended and seen.version < ended.version):
            continue
        due = _due(seen, ended)
        if due > now:
            again = min(again, due)
        elif state in (State.RUNNING, State.ABORTING):
            urgent.append((name, mode))
        else:
            others.append((name, mode))
    return Plan((*urgent, *others), tuple(interrupt), again)


def outdated(ended: Mapping[str, Ended], index: int, present: Iterable[str]) -> tuple[str, ...]:
    """Return the keys of `ended` that are obsolete after a read at `index` found `present`."""
    known = set(present)
    return tuple(n for n, end in ended.items() if n not in known and index >= end.version)


def _turn(seen: ObservedOperation) -> tuple[bool, str]:
    """Sort the robot's own repairs before operators' requests, then oldest first."""
    return seen.operation.requested_by != ROBOT, seen.operation.id


def _mode(operation: Operation) -> Mode | None:
    match operation.state:
        case State.PENDING | State.RUNNING:
            return Mode.RUN
        case State.ABORTING:
            return Mode.ABORT
        case State.FAILED if operation.requested_by == ROBOT:
            hopeless = operation.failures >= FAILURES and operation.abortable
            return Mode.ABORT if hopeless or operation.taking_back else Mode.RUN
    return None  # waiting for an operator


def _due(seen: ObservedOperation, ended: Ended | None) -> float:
    if seen.operation.state is State.FAILED:
        return seen.since + retry_delay(seen.operation.failures)
    if ended and seen.version == ended.version:
        return ended.at + RESTART_SECONDS
    return -inf


def retry_delay(failures: int) -> float:
    """Return the seconds to wait before retrying after this many failures."""
    return min(RETRY_SECONDS * 2.0 ** min(max(failures - 1, 0), 10), RETRY_LIMIT)


@dataclass
class StatusLine:
    """The leader's current status, read by `Robot`. `trouble` and `pause` override the rest.

    `working` has the running operations with their progress messages, `remarks` each duty's
    messages.
    """

    epoch: int = 0
    trouble: str = ""
    pause: Pause | None = None
    records: Sequence[ObservedOperation] = ()
    working: Sequence[tuple[Operation, str]] = ()
    remarks: dict[str, tuple[str, ...]] = field(default_factory=dict)

    def sentence(self) -> str:
        """Summarize in one line what the leader is doing and why."""
        if self.trouble:
            return self._cut(self.trouble)
        if self.pause and self.pause.in_force(time.time()):
            return self._cut(self.pause.sentence)
        parts = [_at_work(operation, said) for operation, said in self.working[:1]]
        at_work = {operation.id for operation, _ in self.working}
        rest = [s.operation for s in self.records if s.operation.id not in at_work]
        waiting = [one for one in rest if one.state in WAITING]
        if more := max(len(self.working) - 1, 0) + len(waiting):
            parts.append(f"{more} {'more ' * bool(parts)}operation{'s' * (more > 1)}")
        parts += [_at_rest(one) for one in rest if one.state not in WAITING]
        parts += [remark for remarks in self.remarks.copy().values() for remark in remarks]
        return self._cut("; ".join(parts) or "nothing to do")

    def _cut(self, text: str) -> str:
        whole = f"leader epoch {self.epoch}: {text}"
        return whole if len(whole) <= SENTENCE else whole[: SENTENCE - 1] + "…"


class Figures:
    """Counters that accumulate across all terms of this process."""

    def __init__(self) -> None:
        self.ended: Counter[str] = Counter()
        self.started = 0
        self.cycles = 0
        self.cycle_seconds = 0.0
        self.duty_seconds: dict[str, float] = {}
        self.repairs: deque[str] = deque(maxlen=100)
        """Repairs made by duties, queued for alerting."""

    def cycled(self, seconds: float) -> None:
        """Record one scheduling cycle and its duration."""
        self.cycles += 1
        self.cycle_seconds = seconds

    def metrics(self, status_line: StatusLine | None) -> dict[str, float]:
        """Return all metrics by name. `epoch` is 0 when we do not lead.

        `cycle_seconds` and `duty_<name>_seconds` time the last evaluation. Metrics named after a
        state count unfinished operations or, with `_total`, runs that ended in that state.
        """
        records = status_line.records if status_line else ()
        states = Counter(seen.operation.state for seen in records)
        found: dict[str, float] = {
            "epoch": float(status_line.epoch if status_line else 0),
            "cycles_total": float(self.cycles),
            "cycle_seconds": self.cycle_seconds,
            "operations_started_total": float(self.started),
        }
        found |= {f"operations_{state.value}": float(states[state]) for state in UNFINISHED}
        found |= {f"operations_{s.value}_total": float(self.ended[s.value]) for s in ENDS}
        found |= {f"duty_{name}_seconds": used for name, used in self.duty_seconds.copy().items()}
        return {PREFIX + name: value for name, value in found.items()}


WAITING = (State.PENDING, State.RUNNING, State.ABORTING)  # for a free worker or a delay
UNFINISHED = (State.PENDING, State.RUNNING, State.PAUSED, State.FAILED, State.ABORTING)
ENDS = (State.DONE, State.ABORTED, State.FAILED)


def _at_work(operation: Operation, said: str) -> str:
    what = f"{operation.kind} {operation.target}".strip()
    return f"{what}: {said}" if said else what


def _at_rest(operation: Operation) -> str:
    state = "failed" if operation.state is State.FAILED else "is paused"
    return f"{operation.kind} {operation.target} {state}: bob op show {operation.id}"
