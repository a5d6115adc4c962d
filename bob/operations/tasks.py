"""Tasks for node agents, dispatched through Consul's KV store.

bob/tasks/<node>/<id>               the task and its outcome; no secrets
bob/secret/nodes/<node>/<id>        its payload, which other nodes must not read

The robot writes a task; the node's agent runs it and writes back the outcome. A task runs once per
`attempt`. Rerunning it after a crash is harmless, because every kind of task is idempotent.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, Protocol

from pydantic import BaseModel, ConfigDict, ValidationError

from bob.clients.consul import Consul, KvEntry, Txn, TxnResult
from bob.clients.http import Unreachable
from bob.errors import Conflict, DeadlinePassed, Permanent, Temporary
from bob.keys import OPERATIONS, PAYLOADS, TASKS
from bob.operations.record import Operation, State
from bob.waiting import Deadline, sleep

COLLISIONS = 10
LOOK_SECONDS = 0.2
QUIET_SECONDS = 5.0  # report a node that takes longer
AT_WORK = frozenset({State.RUNNING, State.ABORTING})


class TaskState(enum.StrEnum):
    """The state of a task."""

    PENDING = "pending"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


class Task(BaseModel):
    """A stored task. `args` and `result` are JSON; `retry` means another attempt may help.

    `claims` counts how often an agent has started the task. Each start thus creates a new version,
    so a delayed outcome from a dead process cannot be mistaken for that of the next run.
    """

    model_config = ConfigDict(frozen=True, extra="ignore")

    kind: str
    args: dict[str, Any] = {}
    operation: str
    epoch: int
    attempt: int = 1
    claims: int = 0
    state: TaskState = TaskState.PENDING
    error: str = ""
    retry: bool = False
    result: dict[str, Any] = {}


class NodeBusy(DeadlinePassed, Temporary):
    """A task has timed out after it was queued behind another one, so the step is retried."""


class Leader(Protocol):
    """The part of `Elector` that `Tasks` needs."""

    def commit(self, txn: Txn) -> TxnResult:
        """Commit, provided that we still lead. Raises `LockLost`."""


class Tasks:
    """The tasks of one operation, dispatched by the leader of `epoch`."""

    def __init__(
        self,
        consul: Consul,
        leader: Leader,
        operation: str,
        epoch: int,
        say: Callable[[str], None] = lambda sentence: None,
    ) -> None:
        self._say = say
        self._consul = consul
        self._leader = leader
        self._operation = operation
        self._epoch = epoch
        self._record = OPERATIONS + operation

    def run(
        self,
        node: str,
        step: str,
        kind: str,
        deadline: Deadline,
        args: Mapping[str, Any] | None = None,
        payload: bytes | None = None,
    ) -> dict[str, Any]:
        """Run a task on `node` and return its result.

        The task id is derived from the operation and `step`, so that a new leader finds the task.
        Raises `Temporary` or `Permanent` with the agent's error, or `DeadlinePassed` on timeout.
        """
        self.start(node, step, kind, args, payload)
        return self.wait(node, step, deadline)

    def start(
        self,
        node: str,
        step: str,
        kind: str,
        args: Mapping[str, Any] | None = None,
        payload: bytes | None = None,
    ) -> None:
        """Dispatch a task, unless an identical one is in progress or done."""
        key, secret = self._key(node, step), self._payload(node, step)
        entry = self._consul.kv.get(key)
        before = self._read(entry) if entry else None
        wanted = Task(
            kind=kind, args=dict(args or {}), operation=self._operation, epoch=self._epoch
        )
        if entry and before and before.state is not TaskState.FAILED:
            known = self._consul.kv.get(secret) if payload is not None else None
            if before.args == wanted.args and (
                payload is None or (known and known.value == payload)
            ):
                return
        if before:
            wanted = wanted.model_copy(update={"attempt": before.attempt + 1})
        state, index = self._record_now()
        for _ in range(COLLISIONS):
            txn = self._consul.txn()
            if payload is not None:
                txn.set(secret, payload)
            txn.cas(key, wanted.model_dump_json(indent=2), entry.modify_index if entry else 0)
            # A delayed request must not dispatch work that an abort has since rolled back.
            if self._leader.commit(txn.check_index(self._record, index)).ok:
                return
            new_state, new_index = self._record_now()
            if new_state is not state or new_index == index:
                break
            index = new_index  # a parallel step has recorded its progress
        raise Temporary(f"{key} was changed concurrently", delay=LOOK_SECONDS)

    def wait(self, node: str, step: str, deadline: Deadline) -> dict[str, Any]:
        """Wait for the task to finish and return its result. Raises like `run`.

        Tolerates a brief outage of the local Consul agent, since the task may run on this node.
        """
        key = self._key(node, step)
        quiet, told, ahead = Deadline(QUIET_SECONDS, deadline.clock), False, ""
        while True:
            entry = self._get(key, deadline)
            if entry is None:
                raise Conflict(f"{key} is gone")
            task = self._read(entry)
            if task.state is TaskState.DONE:
                return task.result
            if task.state is TaskState.FAILED:
                failure = f"{node}: {task.error}"
                raise Temporary(failure) if task.retry else Permanent(failure)
            if quiet.passed():
                quiet.renew()
                if not told:
                    told = True
                    self._say(f"waiting for {node}")
                if task.state is TaskState.PENDING and not ahead:
                    ahead = self._running_on(node)
            if deadline.passed():
                late = f"{node}: {task.kind} is {task.state} after {deadline.seconds:.0f} s"
                cure = f"See journalctl -u bob-agent on {node}."
                if ahead:
                    raise NodeBusy(f"{late}, because the node was busy with {ahead}", cure=cure)
                raise DeadlinePassed(late, cure=cure)
            sleep(LOOK_SECONDS, deadline.clock)

    def give_up(self, node: str, step: str) -> None:
        """Mark an unfinished task as failed, so that a late outcome is ignored."""
        key = self._key(node, step)
        entry = self._consul.kv.get(key)
        task = self._read(entry) if entry else None
        if entry and task and task.state in (TaskState.PENDING, TaskState.RUNNING):
            changes = {"state": TaskState.FAILED, "error": "timed out", "retry": True}
            failed = task.model_copy(update=changes).model_dump_json(indent=2)
            self._leader.commit(self._consul.txn().cas(key, failed, entry.modify_index))

    def of_step(self, step: str) -> dict[str, Task]:
        """Return the tasks of one step, by node."""
        ending = f"/{self._operation}.{step}"
        return {
            entry.key.removeprefix(TASKS).removesuffix(ending): self._read(entry)
            for entry in self._consul.kv.list(TASKS)
            if entry.key.endswith(ending)
        }

    def done_by(self, step: str) -> set[str]:
        """Return the nodes that have finished their task for one step."""
        return {node for node, task in self.of_step(step).items() if task.state is TaskState.DONE}

    def settle(self, deadline: Deadline) -> None:
        """Cancel pending tasks and wait for running ones, in preparation for a rollback.

        A task still running at the deadline is abandoned: its node is down or hung.
        """
        while True:
            running = False
            for key in self._keys():
                entry = self._consul.kv.get(key)
                state = self._read(entry).state if entry else TaskState.DONE
                if entry and state is TaskState.PENDING:
                    taken = self._leader.commit(
                        self._consul.txn().delete_cas(key, entry.modify_index)
                    )
                    running |= not taken.ok
                running |= state is TaskState.RUNNING
            if not running or deadline.passed():
                return
            sleep(LOOK_SECONDS, deadline.clock)

    def forget(self) -> None:
        """Delete all tasks of this operation."""
        for key in self._keys():
            _delete(self._consul, self._leader, key)

    def _read(self, entry: KvEntry) -> Task:
        """Parse a task. One that its node has corrupted counts as failed and is retried."""
        try:
            return Task.model_validate_json(entry.value)
        except ValidationError:
            return Task(
                kind="",
                operation=self._operation,
                epoch=self._epoch,
                state=TaskState.FAILED,
                error="its task is no longer readable",
                retry=True,
            )

    def _get(self, key: str, deadline: Deadline) -> KvEntry | None:
        while True:
            try:
                return self._consul.kv.get(key)
            except Unreachable as error:
                if deadline.passed():
                    raise DeadlinePassed(str(error), cure=error.cure) from error
                sleep(LOOK_SECONDS, deadline.clock)

    def _running_on(self, node: str) -> str:
        """Describe the task that a node is running, or return "". Nodes run one at a time."""
        with suppress(Unreachable):
            for task in map(self._read, self._consul.kv.list(f"{TASKS}{node}/")):
                if task.state is TaskState.RUNNING:
                    return f"{task.kind} for {task.operation}"
        return ""

    def _keys(self) -> list[str]:
        return [key for key in self._consul.kv.keys(TASKS) if _operation(key) == self._operation]

    def _record_now(self) -> tuple[State, int]:
        """Read the operation's state and index. Raises `Conflict` when it is not running."""
        entry = self._consul.kv.get(self._record)
        if entry and (state := Operation.model_validate_json(entry.value).state) in AT_WORK:
            return state, entry.modify_index
        raise Conflict(f"operation {self._operation} is not running")

    def _key(self, node: str, step: str) -> str:
        return f"{TASKS}{node}/{self._operation}.{step}"

    def _payload(self, node: str, step: str) -> str:
        return f"{PAYLOADS}{node}/{self._operation}.{step}"


def _operation(key: str) -> str:
    return key.rsplit("/", 1)[-1].partition(".")[0]


def _delete(consul: Consul, leader: Leader, key: str) -> None:
    leader.commit(consul.txn().delete(key).delete(PAYLOADS + key.removeprefix(TASKS)))
