"""Operation records, their states, and their storage in Consul.

A record is a small, human-readable JSON document used for display, attempt counts and back-off.
Each step's `probe` checks the actual state, so a record left stale by a crash is harmless.

bob/ops/<id>         the record of an unfinished operation
bob/active/<scope>   the id of the operation that holds the scope; a scope may contain "/"
bob/history/<id>     the record of a finished operation; `trim` keeps the newest

Each change is one transaction, so there is no intermediate state to clean up. A record's version is
its modify index.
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
"""The `Operation.requested_by` value of operations that the leader requests itself."""
KEPT = 200
TRIMMED_AT_ONCE = 100  # a transaction holds 128 operations
KEY = re.compile(r"[A-Za-z0-9_.,-]+(/[A-Za-z0-9_.,-]+)*")  # what every release of Consul accepts
PATIENCE_SECONDS = 10.0  # a Consul leader change takes 1.5 to 4 s
RETRY_SECONDS = 0.25


class State(enum.StrEnum):
    """The state of an operation."""

    PENDING = "pending"
    RUNNING = "running"
    PAUSED = "paused"
    DONE = "done"
    FAILED = "failed"
    ABORTING = "aborting"
    ABORTED = "aborted"


class StepState(enum.StrEnum):
    """The state of a step."""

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
        (State.RUNNING, State.RUNNING),  # resumed after its engine died
        (State.RUNNING, State.PAUSED),
        (State.RUNNING, State.DONE),
        (State.RUNNING, State.FAILED),
        (State.RUNNING, State.ABORTING),
        (State.PAUSED, State.RUNNING),
        (State.PAUSED, State.ABORTING),
        (State.FAILED, State.RUNNING),  # retry
        (State.FAILED, State.ABORTING),
        (State.ABORTING, State.ABORTING),  # resumed after its engine died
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
    """Return `user@host` for this process, using the uid if a container's user has no name."""
    try:
        name = getpass.getuser()
    except (KeyError, OSError):
        name = f"uid-{os.getuid()}"
    return f"{name}@{socket.gethostname()}"


@dataclass(frozen=True)
class Request:
    """A request for an operation. `params` holds JSON values and no secrets."""

    kind: str
    target: str
    params: Mapping[str, Any] = field(default_factory=dict)
    accepted: tuple[str, ...] = ()


class StepRecord(BaseModel):
    """One step as stored. Times are UTC; `error` is the last failure, empty once done.

    `final`: once it has begun, the operation can no longer be aborted. `said` is the progress
    of a running step, in operations whose steps run in parallel. `warnings` are the failures
    that a done step continued after.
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
    warnings: tuple[str, ...] = ()
    said: str = ""


class Operation(BaseModel):
    """The stored record of an operation.

    - `scopes`: what it locks while active ("servers", "node/n4").
    - `epoch`: the epoch of the last leader to write it; 0 before a cluster exists.
    - `inventory`: the digest of the inventory at the time of the request.
    - `params`: the request's parameters other than the target; no secrets.
    - `accepted`: the safety checks that the operator accepted.
    - `said`: the latest progress message.
    - `failures`: the number of failed runs.
    - `taking_back`: whether the last run was a rollback.
    - `rolls_back`: see `Kind`. `cause` is the failure that triggered the rollback.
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
        """Return a copy in another state, validating the transition."""
        changes: dict[str, Any] = {"state": check_change(self.state, state)}
        if state in (State.RUNNING, State.ABORTING):
            changes["taking_back"] = state is State.ABORTING
        return self.model_copy(update=changes)

    def with_accepted(self, guards: Iterable[str]) -> Operation:
        """Return a copy with additional accepted safety checks."""
        return self.model_copy(update={"accepted": tuple(sorted({*self.accepted, *guards}))})

    @property
    def abortable(self) -> bool:
        """Whether no step past the point of no return has started."""
        return not any(step.final and step.attempts for step in self.steps)

    @property
    def waiting_for(self) -> StepRecord | None:
        """The first step that is not done."""
        return next((step for step in self.steps if step.state is not StepState.DONE), None)

    def step(self, name: str) -> StepRecord:
        """Return the record of the named step."""
        return next(step for step in self.steps if step.name == name)

    def with_step(self, changed: StepRecord) -> Operation:
        """Return a copy with one step's record replaced."""
        steps = tuple(changed if step.name == changed.name else step for step in self.steps)
        return self.model_copy(update={"steps": steps})


def new_id() -> str:
    """Return a ULID: sortable by time, unique without coordination, valid in a Consul key."""
    return str(ULID())


class RecordStore(Protocol):
    """A store of versioned records with compare-and-set writes."""

    def read(self, operation_id: str) -> tuple[Operation, int]:
        """Return the record and its version. Raises `KeyError` if there is none."""

    def write(self, operation: Operation, version: int) -> int:
        """Replace the record at `version` and return the new version, or raise `Conflict`.

        Writing a finished operation also releases its scopes, atomically.
        """


class Store(RecordStore, Protocol):
    """A complete operation store, allowing one active operation per scope."""

    def create(self, operation: Operation) -> int:
        """Store a new operation, lock its scopes, and return its version.

        Raises `ScopeHeld` if another operation holds one of them.
        """

    def active(self, scope: str) -> str | None:
        """Return the id of the operation that holds the scope."""

    def list(self) -> list[Operation]:
        """Return all records, oldest first."""


class Leader(Protocol):
    """The part of `Elector` that the store needs."""

    def leadership(self) -> Leadership:
        """Return our leadership, or raise `LockLost`."""

    def commit(self, txn: Txn) -> TxnResult:
        """Commit, provided that we still lead. Raises `LockLost`."""


class ConsulStore:
    """A `Store` in Consul.

    With `leader`, every write carries its epoch and checks that we still lead; if not, it raises
    `LockLost` and writes nothing. Operators write without `leader`. Raises `Unreachable` if Consul
    stays unavailable for `PATIENCE_SECONDS`, in which case the write may still have happened.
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
            # Reject a delayed request.
            txn = self._consul.txn().check_absent(HISTORY + operation.id)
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
        """Return the unfinished records, oldest first."""
        return [_parse(entry) for entry in self._consul.kv.list(OPERATIONS)]

    def list(self) -> list[Operation]:
        entries = self._consul.kv.list(HISTORY) + self._consul.kv.list(OPERATIONS)
        found = {operation.id: operation for operation in map(_parse, entries)}
        return [found[name] for name in sorted(found)]

    def trim(self) -> int:
        """Delete all but the newest finished records and return the number deleted.

        Meant to run periodically, not after every operation.
        """
        finished = self._consul.kv.keys(HISTORY)
        old = finished[: max(len(finished) - self._kept, 0)]
        for first in range(0, len(old), TRIMMED_AT_ONCE):
            txn = self._consul.txn()
            for key in old[first : first + TRIMMED_AT_ONCE]:
                txn.delete(key)
            self._commit(txn)
        return len(old)

    def _held(self, operation: Operation) -> ScopeHeld:
        """Build the error that names the blocking operation."""
        for scope in operation.scopes:
            if entry := self._consul.kv.get(ACTIVE + scope):
                return held_by(entry)
        return ScopeHeld(
            f"{operation.scopes[0]} was held by an operation that has just finished",
            cure="Try again.",
        )

    def _finish(self, operation: Operation, value: str, version: int) -> Txn:
        """Build the transaction that moves the record to history and releases its scopes."""
        txn = self._consul.txn().check_index(OPERATIONS + operation.id, version)
        txn.delete(OPERATIONS + operation.id).set(HISTORY + operation.id, value)
        for scope in operation.scopes:
            active = self._consul.kv.get(ACTIVE + scope)
            if active and active.value.decode() == operation.id:
                txn.delete_cas(active.key, active.modify_index)
        return txn

    def _settle(self, change: Callable[[], Txn], key: str, value: str) -> int | None:
        """Commit until the outcome is known. Return the new version, or None if a check fails.

        After a lost response, the key shows what happened. A delayed request is harmless: either it
        fails the index check, or we find that it wrote the value we wanted.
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


def held_by(entry: KvEntry) -> ScopeHeld:
    """Build the error for a scope that an operation holds, or a command with its session."""
    scope, holder = entry.key.removeprefix(ACTIVE), entry.value.decode()
    if entry.session:
        return ScopeHeld(
            f"{scope} is held by an operator's command", cure="Try again when it has finished."
        )
    return ScopeHeld(
        f"{scope} is held by operation {holder}",
        cure=f"Wait for it (bob op watch {holder}), then try again.",
    )


def find(consul: Consul, operation_id: str) -> KvEntry | None:
    """Return an operation's KV entry, whether finished or not, or None."""
    for consistent in (False, True):  # pay for a consistent read only after a rare miss
        for folder in (OPERATIONS, HISTORY):  # records move from the first to the second
            if entry := consul.kv.get(folder + operation_id, consistent=consistent):
                return entry
    return None


def _parse(entry: KvEntry) -> Operation:
    return Operation.model_validate_json(entry.value)


def _checked(name: str) -> str:
    if not KEY.fullmatch(name):
        raise ValueError(f"{name!r} is not a valid Consul key: use letters, digits and _ . , - /")
    return name
