"""What is stored of an operation, its states, and how Consul keeps it.

The record is one small JSON document, readable by a person. It is for people, attempts and
back-off. What is true of the world is asked from the world by each step's `probe`, so a record that
lags behind a crash does no harm.

bob/ops/<id>         the record of an operation that is not finished
bob/active/<scope>   the id of the operation that holds the scope; a scope may contain "/"
bob/history/<id>     the record of a finished operation; `trim` leaves the newest

Each change is one transaction, so there is no state in between to clean up. The version of a record
is its modify index.
"""

from __future__ import annotations

import datetime
import enum
import getpass
import os
import re
import socket
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from pydantic import BaseModel, ConfigDict
from ulid import ULID

from bob.clients.consul import Consul, KvEntry, Txn, TxnResult
from bob.clients.http import Unreachable
from bob.election import Leadership
from bob.errors import Conflict, ScopeHeld
from bob.keys import ACTIVE, HISTORY, OPERATIONS
from bob.waiting import SYSTEM_CLOCK, Clock, Deadline, sleep

ROBOT = "robot"
"""Who asked for an operation that the leader requested by itself (`Operation.requested_by`)."""
KEPT = 200
TRIMMED_AT_ONCE = 100  # a transaction holds 128 operations
KEY = re.compile(r"[A-Za-z0-9_.,-]+(/[A-Za-z0-9_.,-]+)*")  # what every release of Consul accepts
PATIENCE_SECONDS = 10.0  # Consul's own change of leader takes 1.5 to 4 s
RETRY_SECONDS = 0.25


class State(enum.StrEnum):
    """Where an operation is."""

    PENDING = "pending"
    RUNNING = "running"
    PAUSED = "paused"
    DONE = "done"
    FAILED = "failed"
    ABORTING = "aborting"
    ABORTED = "aborted"


class StepState(enum.StrEnum):
    """Where a step is."""

    PENDING = "pending"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    UNDONE = "undone"


ALLOWED: frozenset[tuple[State, State]] = frozenset(
    {
        (State.PENDING, State.RUNNING),
        (State.PENDING, State.PAUSED),
        (State.PENDING, State.ABORTING),
        (State.RUNNING, State.RUNNING),  # taken up again after its engine died
        (State.RUNNING, State.PAUSED),
        (State.RUNNING, State.DONE),
        (State.RUNNING, State.FAILED),
        (State.RUNNING, State.ABORTING),
        (State.PAUSED, State.RUNNING),
        (State.PAUSED, State.ABORTING),
        (State.FAILED, State.RUNNING),  # retry
        (State.FAILED, State.ABORTING),
        (State.ABORTING, State.ABORTING),  # taken up again after its engine died
        (State.ABORTING, State.ABORTED),
        (State.ABORTING, State.FAILED),
    }
)

FINISHED = frozenset({State.DONE, State.ABORTED})


def check_change(old: State, new: State) -> State:
    """Return `new`, or raise `ValueError` when an operation may not go from `old` to it."""
    if (old, new) not in ALLOWED:
        raise ValueError(f"an operation cannot go from {old} to {new}")
    return new


def requester() -> str:
    """Whoever runs this, as records name people; a container may have no name for its user."""
    try:
        name = getpass.getuser()
    except (KeyError, OSError):
        name = f"uid-{os.getuid()}"
    return f"{name}@{socket.gethostname()}"


@dataclass(frozen=True)
class Request:
    """What was asked for. `params` holds JSON values and nothing secret."""

    kind: str
    target: str
    params: Mapping[str, Any] = field(default_factory=dict)
    accepted: tuple[str, ...] = ()


class StepRecord(BaseModel):
    """One step as stored. Times are UTC; `error` is the last failure, empty once done.

    `final`: once it has begun, the operation can no longer be aborted. `said` is the progress
    of a running step, in operations whose steps run in parallel.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    name: str
    title: str
    state: StepState = StepState.PENDING
    attempts: int = 0
    final: bool = False
    started: datetime.datetime | None = None
    finished: datetime.datetime | None = None
    error: str = ""
    said: str = ""


class Operation(BaseModel):
    """One operation as stored.

    `scopes` are what it holds while it is active ("servers", "node/n4"). `epoch` is the epoch of
    the leader that wrote last; 0 before a cluster exists. `inventory` is the digest of the
    inventory it was asked for. `params` is what was asked for besides the target; nothing secret.
    `accepted` names the guards that the operator passed. `said` is the last thing worth telling.
    `failures` counts the runs that ended in `failed`. `taking_back`: the last one was an abort.
    `rolls_back`: see `Kind`; `cause` is the failure that made it do so.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    id: str
    kind: str
    target: str
    scopes: tuple[str, ...]
    state: State = State.PENDING
    epoch: int = 0
    inventory: str = ""
    requested_by: str = ""
    bob_version: str = ""
    accepted: tuple[str, ...] = ()
    params: dict[str, Any] = {}
    said: str = ""
    failures: int = 0
    taking_back: bool = False
    rolls_back: bool = False
    cause: str = ""
    steps: tuple[StepRecord, ...] = ()

    def with_state(self, state: State) -> Operation:
        """The same operation in another state; the change is checked."""
        changes: dict[str, Any] = {"state": check_change(self.state, state)}
        if state in (State.RUNNING, State.ABORTING):
            changes["taking_back"] = state is State.ABORTING
        return self.model_copy(update=changes)

    def with_accepted(self, guards: Iterable[str]) -> Operation:
        """The same operation with more guards that the operator has passed."""
        return self.model_copy(update={"accepted": tuple(sorted({*self.accepted, *guards}))})

    @property
    def abortable(self) -> bool:
        """No step beyond the point of no return has begun."""
        return not any(step.final and step.attempts for step in self.steps)

    @property
    def waiting_for(self) -> StepRecord | None:
        """The first step that is not done."""
        return next((step for step in self.steps if step.state is not StepState.DONE), None)

    def step(self, name: str) -> StepRecord:
        """The record of one step."""
        return next(step for step in self.steps if step.name == name)

    def with_step(self, changed: StepRecord) -> Operation:
        """The same operation with one step's record replaced."""
        steps = tuple(changed if step.name == changed.name else step for step in self.steps)
        return self.model_copy(update={"steps": steps})


def new_id() -> str:
    """A ULID: sorts by time, unique without coordination, valid in a Consul key."""
    return str(ULID())


class RecordStore(Protocol):
    """Keeps records with a version each; a write names the version it replaces."""

    def read(self, operation_id: str) -> tuple[Operation, int]:
        """The record and its version. Raises `KeyError` when there is none."""

    def write(self, operation: Operation, version: int) -> int:
        """Replace the record of that version; return the new version. Raises `Conflict`.

        A finished operation gives up its scopes in the same step.
        """


class Store(RecordStore, Protocol):
    """A whole folder of records; one operation at a time is active in a scope."""

    def create(self, operation: Operation) -> int:
        """Store a new operation and make it the active one of its scopes; return its version.

        Raises `ScopeHeld` when one of them has another active operation.
        """

    def active(self, scope: str) -> str | None:
        """The id of the operation that holds the scope."""

    def list(self) -> list[Operation]:
        """All records, oldest first."""


class Leader(Protocol):
    """What the store needs of an `Elector`."""

    def leadership(self) -> Leadership:
        """Our leadership. Raises `LockLost`."""

    def commit(self, txn: Txn) -> TxnResult:
        """Commit, provided that we still lead. Raises `LockLost`."""


class ConsulStore:
    """A `Store` in Consul.

    With `leader` every write also checks that we lead (else `LockLost`, and nothing was written)
    and carries its epoch; operators write without. `Unreachable` is raised when Consul stayed
    unusable for `PATIENCE_SECONDS`; a write may still have happened then.
    """

    def __init__(
        self,
        consul: Consul,
        leader: Leader | None = None,
        *,
        kept: int = KEPT,
        clock: Clock = SYSTEM_CLOCK,
    ) -> None:
        self._consul = consul
        self._leader = leader
        self._kept = kept
        self._clock = clock

    def create(self, operation: Operation) -> int:
        record = OPERATIONS + _checked(operation.id)
        scopes = [ACTIVE + _checked(scope) for scope in operation.scopes]
        value = self._document(operation)

        def change() -> Txn:
            txn = self._consul.txn().check_absent(HISTORY + operation.id)  # a request long late
            for scope in scopes:
                txn.cas(scope, operation.id, 0)
            return txn.cas(record, value, 0)

        version = self._settle(change, record, value)
        if version is None:
            raise self._held(operation)
        return version

    def read(self, operation_id: str) -> tuple[Operation, int]:
        if entry := find(self._consul, operation_id):
            return _parse(entry), entry.modify_index
        raise KeyError(operation_id)

    def write(self, operation: Operation, version: int) -> int:
        value = self._document(operation)
        if operation.state in FINISHED:
            written = self._settle(
                lambda: self._finish(operation, value, version), HISTORY + operation.id, value
            )
        else:
            key = OPERATIONS + operation.id
            written = self._settle(lambda: self._consul.txn().cas(key, value, version), key, value)
        if written is None:
            _, stored = self.read(operation.id)
            raise Conflict(f"operation {operation.id} is at version {stored}, not {version}")
        return written

    def active(self, scope: str) -> str | None:
        entry = self._consul.kv.get(ACTIVE + scope)
        return entry.value.decode() if entry else None

    def unfinished(self) -> list[Operation]:
        """The records that are not finished, oldest first."""
        return [_parse(entry) for entry in self._consul.kv.list(OPERATIONS)]

    def list(self) -> list[Operation]:
        entries = self._consul.kv.list(HISTORY) + self._consul.kv.list(OPERATIONS)
        found = {operation.id: operation for operation in map(_parse, entries)}
        return [found[name] for name in sorted(found)]

    def trim(self) -> int:
        """Delete all but the newest finished records; how many. For now and then, not each end."""
        finished = self._consul.kv.keys(HISTORY)
        old = finished[: max(len(finished) - self._kept, 0)]
        for first in range(0, len(old), TRIMMED_AT_ONCE):
            txn = self._consul.txn()
            for key in old[first : first + TRIMMED_AT_ONCE]:
                txn.delete(key)
            self._commit(txn)
        return len(old)

    def _held(self, operation: Operation) -> ScopeHeld:
        """The error that names who is in the way."""
        for scope in operation.scopes:
            if holder := self.active(scope):
                return ScopeHeld(
                    f"{scope} is held by operation {holder}",
                    cure=f"Wait for it (bob op watch {holder}), then try again.",
                )
        return ScopeHeld(
            f"{operation.scopes[0]} was held by an operation that has just finished",
            cure="Try again.",
        )

    def _finish(self, operation: Operation, value: str, version: int) -> Txn:
        """Move the record into the history and free its scopes, all at once."""
        txn = self._consul.txn().check_index(OPERATIONS + operation.id, version)
        txn.delete(OPERATIONS + operation.id).set(HISTORY + operation.id, value)
        for scope in operation.scopes:
            active = self._consul.kv.get(ACTIVE + scope)
            if active and active.value.decode() == operation.id:
                txn.delete_cas(active.key, active.modify_index)
        return txn

    def _settle(self, change: Callable[[], Txn], key: str, value: str) -> int | None:
        """Commit until the outcome is known; the new version, or None when a check failed.

        After a lost answer the key tells what happened. A request that arrives late does no harm:
        it fails on the index, or it is found to have done what we ask for.
        """
        deadline = Deadline(PATIENCE_SECONDS, self._clock)
        asked = False
        while True:
            try:
                if asked and (found := self._index_of(key, value)):
                    return found
                result = self._commit(change())
                if result.ok:
                    return next(e.modify_index for e in result.entries if e.key == key)
                return self._index_of(key, value) if asked else None
            except Unreachable as error:
                asked = asked or error.sent
                if deadline.passed():
                    raise
                sleep(RETRY_SECONDS, self._clock)

    def _commit(self, txn: Txn) -> TxnResult:
        return self._leader.commit(txn) if self._leader else txn.commit()

    def _index_of(self, key: str, value: str) -> int | None:
        entry = self._consul.kv.get(key, consistent=True)
        return entry.modify_index if entry and entry.value == value.encode() else None

    def _document(self, operation: Operation) -> str:
        if self._leader:
            epoch = self._leader.leadership().epoch
            operation = operation.model_copy(update={"epoch": epoch})
        return operation.model_dump_json(indent=2)


def find(consul: Consul, operation_id: str) -> KvEntry | None:
    """An operation's record, wherever it is; None when there is none."""
    for consistent in (False, True):  # seldom absent: only then the dearer question
        for folder in (OPERATIONS, HISTORY):  # it moves from the first to the second
            if entry := consul.kv.get(folder + operation_id, consistent=consistent):
                return entry
    return None


def _parse(entry: KvEntry) -> Operation:
    return Operation.model_validate_json(entry.value)


def _checked(name: str) -> str:
    if not KEY.fullmatch(name):
        raise ValueError(f"{name!r} is not a valid Consul key: use letters, digits and _ . , - /")
    return name
