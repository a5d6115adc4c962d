"""Work for the agent of one node, handed over through Consul's KV.

bob/tasks/<node>/<id>               what to do, and what came of it; nothing secret
bob/secret/nodes/<node>/<id>        what goes along that others must not read

The robot writes a task, the agent of that node does it, writes the outcome, and the robot reads it.
A task is done once for each `attempt`; doing it again after a crash is harmless, since each kind of
task makes something so instead of changing it by a step.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Mapping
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
QUIET_SECONDS = 5.0  # a node that takes longer is told of
AT_WORK = frozenset({State.RUNNING, State.ABORTING})


class TaskState(enum.StrEnum):
    """Where a task is."""

    PENDING = "pending"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"


class Task(BaseModel):
    """One task as stored. `args` and `result` are JSON; `retry`: another attempt may help.

    `claims` is how often an agent has begun it. Each beginning is a new version by that: the
    outcome of an earlier one, sent by a process that has died, cannot count for the next.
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


class Leader(Protocol):
    """What is needed of an `Elector`."""

    def commit(self, txn: Txn) -> TxnResult:
        """Commit, provided that we still lead. Raises `LockLost`."""


class Tasks:
    """The tasks of one operation, as the leader of `epoch` hands them out."""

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
        """Have `node` do something and return its result.

        `step` makes the id together with the operation, so that another leader finds the task
        again. Raises `Temporary` or `Permanent` with the agent's reason, `DeadlinePassed` when it
        did not answer.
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
        """Hand a task out, unless the same one is under way or done already."""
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
            # A request that arrives late must not hand out what an abort has rolled back meanwhile.
            if self._leader.commit(txn.check_index(self._record, index)).ok:
                return
            new_state, new_index = self._record_now()
            if new_state is not state or new_index == index:
                break
            index = new_index  # a parallel step has recorded its progress
        raise Temporary(f"{key} was changed concurrently", delay=LOOK_SECONDS)

    def wait(self, node: str, step: str, deadline: Deadline) -> dict[str, Any]:
        """Wait until the task is over; its result. Raises like `run`.

        The node may be the one we run on: its Consul agent may go away for a moment.
        """
        key = self._key(node, step)
        quiet, told = Deadline(QUIET_SECONDS, deadline.clock), False
        while True:
            if quiet.passed() and not told:
                told = True
                self._say(f"waiting for {node}")
            entry = self._get(key, deadline)
            if entry is None:
                raise Conflict(f"{key} is gone")
            task = self._read(entry)
            if task.state is TaskState.DONE:
                return task.result
            if task.state is TaskState.FAILED:
                failure = f"{node}: {task.error}"
                raise Temporary(failure) if task.retry else Permanent(failure)
            if deadline.passed():
                raise DeadlinePassed(
                    f"{node}: {task.kind} is {task.state} after {deadline.seconds:.0f} s",
                    cure=f"See journalctl -u bob-agent on {node}.",
                )
            sleep(LOOK_SECONDS, deadline.clock)

    def give_up(self, node: str, step: str) -> None:
        """Call the task failed unless it is over: what the node makes of it counts no more."""
        key = self._key(node, step)
        entry = self._consul.kv.get(key)
        task = self._read(entry) if entry else None
        if entry and task and task.state in (TaskState.PENDING, TaskState.RUNNING):
            changes = {"state": TaskState.FAILED, "error": "timed out", "retry": True}
            failed = task.model_copy(update=changes).model_dump_json(indent=2)
            self._leader.commit(self._consul.txn().cas(key, failed, entry.modify_index))

    def of_step(self, step: str) -> dict[str, Task]:
        """The tasks of one step, by node."""
        ending = f"/{self._operation}.{step}"
        return {
            entry.key.removeprefix(TASKS).removesuffix(ending): self._read(entry)
            for entry in self._consul.kv.list(TASKS)
            if entry.key.endswith(ending)
        }

    def done_by(self, step: str) -> set[str]:
        """The nodes that have finished their task of one step."""
        return {node for node, task in self.of_step(step).items() if task.state is TaskState.DONE}

    def settle(self, deadline: Deadline) -> None:
        """Take back what no agent has begun and wait for what runs, before anything is undone.

        A task that still runs at the deadline is left: its node is gone, or hangs.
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
        """The task; one that its node has spoilt has failed, and is handed out again."""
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
