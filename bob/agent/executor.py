"""Runs this node's tasks one at a time and records their outcomes.

The pure function `choose` picks the next task.
"""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from bob import logs
from bob.agent.machine import Machine
from bob.agent.work import TASK_SECONDS, Run, Work, kinds
from bob.clients.consul import Consul, KvEntry
from bob.clients.consul.kv import WAIT_SECONDS
from bob.daemon.parts import Beat
from bob.errors import BobError, DeadlinePassed, Permanent, Temporary
from bob.keys import LEADER_KEY, PAYLOADS, TASKS
from bob.operations.tasks import Task, TaskState
from bob.paths import write_private
from bob.waiting import Clock, Deadline, sleep

RETRY_SECONDS = 1.0
# Pause after every second read. The other follows immediately so that it blocks; see `Kv.read`.
QUIET_SECONDS = 0.2
PATIENCE = 60.0  # watchdog timeout: covers a blocking read and the work after it


@dataclass(frozen=True)
class Found:
    """A task read from Consul, with its key and modify index."""

    key: str
    index: int
    task: Task

    @property
    def open(self) -> bool:
        """Whether the task is pending or running."""
        return self.task.state in (TaskState.PENDING, TaskState.RUNNING)


@dataclass(frozen=True)
class Do:
    """The decision to run a task."""

    found: Found


@dataclass(frozen=True)
class Refuse:
    """The decision to reject a task. The leader may assign it again."""

    found: Found
    reason: str


def choose(tasks: Sequence[Found], seen: int, leader: int) -> Do | Refuse | None:
    """Pick the next task to run or reject, or return None if no task is open.

    `seen` is the highest epoch of any task so far, and `leader` the current leader's epoch (0 if
    unknown). A task still marked running was interrupted when the agent died, and is rerun first.
    The rest follow in order of assignment. A task from an older epoch is rejected unless that epoch
    is the current leader's, because restoring Consul rewinds the epoch.
    """
    waiting = sorted(
        (found for found in tasks if found.open),
        key=lambda found: (found.task.state is not TaskState.RUNNING, found.index),
    )
    if not waiting:
        return None
    first = waiting[0]
    if first.task.epoch < seen and first.task.epoch != leader:
        return Refuse(
            first,
            f"it was assigned in leader epoch {first.task.epoch}, but epoch {seen} has started "
            "since",
        )
    return Do(first)


class EpochFile:
    """The highest leader epoch this node has accepted, persisted across reboots.

    A missing or corrupt file counts as 0. That is safe because the leader lock still applies.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self.value = self._load()

    def set(self, epoch: int) -> None:
        """Store the epoch. If the disk is full, it is kept in memory only."""
        if epoch == self.value:
            return
        self.value = epoch
        try:
            write_private(self._path, f"{epoch}\n".encode())
        except OSError as error:
            logs.get().warning("epoch not written", path=str(self._path), error=str(error))

    def _load(self) -> int:
        try:
            text = self._path.read_text().strip()
        except FileNotFoundError:
            return 0
        if not text.isdigit():
            logs.get().warning("epoch file damaged", path=str(self._path))
            return 0
        return int(text)


class Stopping(BaseException):
    """Interrupts a task at shutdown. The task is rerun at the next start."""


@dataclass(frozen=True)
class Node:
    """The identity and host of the node that runs the tasks."""

    cluster: str
    name: str
    machine: Machine


class Executor:
    """Runs the tasks under `bob/tasks/<node>/`.

    `consul` needs the permissions of the node's own token. `say` publishes a status line, and `end`
    stops the process when a task requests it. `counts` tallies tasks by kind and outcome.
    """

    def __init__(
        self,
        consul: Consul,
        node: Node,
        epochs: EpochFile,
        say: Callable[[str], None],
        end: Callable[[str], None],
        known: Callable[[], Mapping[str, Run]] = kinds,
        clock: Clock | None = None,
    ) -> None:
        self._consul = consul
        self._node = node
        self._epochs = epochs
        self._say = say
        self._end = end
        self._known = known
        self._clock = clock or Clock()
        self._prefix = f"{TASKS}{node.name}/"
        self._index = 0
        self._fault = logs.Fault("tasks")
        self.counts: Counter[tuple[str, str]] = Counter()

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Run tasks as they arrive, until `stop` is set."""
        self._clock = Clock(sleep=lambda seconds: _sleep(stop, seconds))
        pauses = cycle((False, True))
        with suppress(Stopping):
            while not stop.is_set():
                beat(PATIENCE)
                try:
                    self.step(stop, beat)
                    self._fault.passed()
                    if next(pauses):
                        sleep(QUIET_SECONDS, self._clock)
                except BobError as error:
                    self._fault.failed(error)
                    self._index = 0
                    sleep(RETRY_SECONDS, self._clock)

    def step(self, stop: threading.Event, beat: Beat) -> None:
        """Wait up to half a minute for new tasks, then run all open ones."""
        read = self._consul.kv.read_all(self._prefix, index=self._index, wait=WAIT_SECONDS)
        while not stop.is_set():
            tasks = [found for entry in read.value if (found := _parse(entry))]
            if not any(found.open for found in tasks):
                break
            match choose(tasks, self._epochs.value, self._leader()):
                case Refuse(found, reason):
                    logs.get().warning("task refused", task=found.key, reason=reason)
                    refused = _outcome(found, TaskState.FAILED, error=reason, retry=True)
                    self._finish(found, refused, stop, beat)
                case Do(found):
                    self._do(found, stop, beat)
            read = self._consul.kv.read_all(self._prefix)
        self._index = read.index

    def _leader(self) -> int:
        entry = self._consul.kv.get(LEADER_KEY)
        return entry.lock_index if entry and entry.session else 0

    def _do(self, found: Found, stop: threading.Event, beat: Beat) -> None:
        claimed = self._claim(found)
        if claimed is None:
            return
        self._epochs.set(claimed.task.epoch)
        work = self._work(claimed, beat)
        what = f"{claimed.task.kind} for {claimed.task.operation}"
        self._say(f"running {what}")
        outcome = self._carry_out(claimed, work)
        text = f"{what}: {outcome.state.value}"
        self._say(f"{text}: {outcome.error}" if outcome.error else text)
        self.counts[outcome.kind, outcome.state.value] += 1
        if self._finish(claimed, outcome, stop, beat):
            for action in work.afterwards:
                action()

    def _claim(self, found: Found) -> Found | None:
        """Mark the task as running. Return None if it was withdrawn in the meantime."""
        changed = {"state": TaskState.RUNNING, "claims": found.task.claims + 1}
        task = found.task.model_copy(update=changed)
        written = self._consul.txn().cas(found.key, _dump(task), found.index).commit()
        return Found(found.key, written.entries[0].modify_index, task) if written.ok else None

    def _work(self, found: Found, beat: Beat) -> Work:
        seconds = float(found.task.args.get("seconds", TASK_SECONDS))
        beat(seconds + TASK_SECONDS + PATIENCE)  # leave time to roll back a late failure
        identity = found.key.removeprefix(self._prefix)
        payload = self._consul.kv.get(f"{PAYLOADS}{self._node.name}/{identity}")
        return Work(
            node=self._node.name,
            cluster=self._node.cluster,
            args=found.task.args,
            payload=payload.value if payload else None,
            deadline=Deadline(seconds, self._clock),
            machine=self._node.machine,
            say=self._say,
            end=self._end,
        )

    def _carry_out(self, found: Found, work: Work) -> Task:
        kind = found.task.kind
        log = logs.get().bind(task=found.key, kind=kind, attempt=found.task.attempt)
        log.info("task started")
        try:
            run = self._known().get(kind)
            if run is None:
                raise Permanent(
                    f"the agent on {self._node.name} does not support the task {kind!r}: upgrade it"
                )
            result = run(work)
        except BobError as error:
            log.warning("task failed", error=str(error))
            reason = f"{error} {error.cure}".strip()
            retry = isinstance(error, Temporary | DeadlinePassed)
            return _outcome(found, TaskState.FAILED, error=reason, retry=retry)
        except Exception as error:
            log.exception("task failed")
            reason = f"bug in the task {kind}: {type(error).__name__}: {error}"
            return _outcome(found, TaskState.FAILED, error=reason)
        log.info("task done", result=result)
        return _outcome(found, TaskState.DONE, result=result)

    def _finish(self, found: Found, outcome: Task, stop: threading.Event, beat: Beat) -> bool:
        """Write the outcome, retrying until shutdown. Return False if it is no longer wanted.

        Retries are needed because the task may have restarted the local Consul agent.
        """
        content = _dump(outcome)
        while not stop.is_set():
            beat(PATIENCE)
            try:
                if self._consul.kv.put(found.key, content, cas=found.index):
                    return True
                entry = self._consul.kv.get(found.key)
                return entry is not None and entry.value == content  # a response was lost
            except BobError as error:
                logs.get().warning("outcome not written", task=found.key, error=str(error))
                sleep(RETRY_SECONDS, self._clock)
        return False


def _parse(entry: KvEntry) -> Found | None:
    try:
        return Found(entry.key, entry.modify_index, Task.model_validate_json(entry.value))
    except ValidationError:
        logs.get().warning("no task", key=entry.key)
        return None


def _outcome(found: Found, state: TaskState, **fields: Any) -> Task:
    return found.task.model_copy(
        update={"state": state, "error": "", "retry": False, "result": {}} | fields
    )


def _dump(task: Task) -> bytes:
    return task.model_dump_json(indent=2).encode()


def _sleep(stop: threading.Event, seconds: float) -> None:
    if stop.wait(seconds):
        raise Stopping
