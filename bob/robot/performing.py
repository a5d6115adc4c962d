"""Worker threads that each run one operation.

A worker rechecks the request, runs the engine, cleans up, and announces the outcome in a Consul
event.
"""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable
from contextlib import AbstractContextManager
from dataclasses import replace

from bob import __version__, logs
from bob.clients.http import Unreachable
from bob.errors import BobError, Conflict, GuardRefused, LockLost, NotYet, Permanent
from bob.operations.engine import Engine, in_parallel
from bob.operations.kind import Kind, kind_of, refuse_guarded
from bob.operations.record import (
    FINISHED,
    ConsulStore,
    Operation,
    Request,
    State,
    StepState,
)
from bob.operations.step import OperationContext, Step, records_of
from bob.robot.decide import WORKERS, Mode
from bob.robot.epoch import Interrupt, Means, Views, working_clock
from bob.robot.recording import RecordWriter, Telling
from bob.state.versions import refuse_downgrade
from bob.state.view import ClusterView
from bob.waiting import Clock, Deadline, sleep

EVENT = "bob-operation"
OUTAGE_SECONDS = 600.0  # an election takes 4 s, but overloaded servers may stall for minutes
SETTLE_SECONDS = 60.0  # how long a rollback waits for tasks still running on nodes
GUARD_SECONDS = 30.0  # elections and restarts of a server take 4 to 15 s
LOOK_SECONDS = 2.0
ALONE = ("servers", "cluster")  # operations with these scopes are checked against a fresh view
IDLE_SECONDS = 30.0  # an idle thread exits after this long


class Job:
    """One worker's run or rollback of an operation."""

    def __init__(self, operation: str, mode: Mode, means: Means) -> None:
        self.operation = operation
        self.mode = mode
        self.interrupt = Interrupt()
        self._means = means
        self._clock = working_clock(means.clock, means.term, self.interrupt)
        store = ConsulStore(means.consul, means.term, clock=means.clock)
        self.writer = RecordWriter(store, self.interrupt, means.clock)

    def perform(self) -> None:
        """Advance the operation as far as possible. Never raises, so the robot survives."""
        log = logs.get().bind(operation=self.operation, mode=self.mode.value)
        try:
            self._perform()
        except (LockLost, Conflict) as error:
            log.info("operation left", reason=str(error))
        except Unreachable as error:  # an outage is no failure: the operation is resumed later
            log.warning("operation left", reason=str(error))
        except BobError as error:
            log.error("operation failed", error=str(error))
        except Exception as error:
            log.error("BUG", error=repr(error), exc_info=True)
            self._fail(Permanent(f"BUG: {error!r}", cure="See journalctl -u bob-agent."))

    def _perform(self) -> None:
        try:
            operation, _ = self.writer.read(self.operation)
        except KeyError:
            raise Conflict("its record is gone") from None
        try:
            kind, steps = self._steps(operation)
        except BobError as error:
            self._fail(error)
            raise
        self.writer.expect(records_of(steps), parallel=in_parallel(steps))
        context = self._context(operation)
        engine = Engine(
            self.writer, steps, Telling(self.writer), context.clock, outage=OUTAGE_SECONDS
        )
        if self.mode is Mode.ABORT:
            context.tasks.settle(Deadline(SETTLE_SECONDS, context.clock))
            ended = engine.abort(self.operation, context)
        else:
            if kind and _untouched(operation):
                if kind.installs_bob:
                    self._refuse_downgrade()
                self._judge(kind, context)
            ended = engine.run(self.operation, context)
        _afterwards(context, ended)

    def _steps(
        self, operation: Operation
    ) -> tuple[Kind | None, tuple[Step[OperationContext], ...]]:
        """Return the kind and its steps. Aborting an unstarted operation needs neither."""
        try:
            kind = kind_of(operation.kind)
            return kind, kind.steps(_request(operation))
        except BobError:
            if self.mode is Mode.ABORT and _untouched(operation):
                return None, ()
            raise

    def _context(self, operation: Operation) -> OperationContext:
        means = self._means

        def sleep(seconds: float) -> None:
            self.writer.flush()
            self._clock.sleep(seconds)

        return OperationContext(
            operation=operation,
            networks=means.networks,
            nomad=means.nomad.get(),
            leader=means.term,
            say=self.writer.say,
            clock=Clock(means.clock.now, sleep),
            programs=means.programs,
            look=means.look,
        )

    def _refuse_downgrade(self) -> None:
        """Abort the operation if an older Bob requested it; before 0.4.0 the CLI does not check.

        A failed operation would keep its scopes, and so block repairs.
        """
        operation, version = self.writer.read(self.operation)
        try:
            refuse_downgrade([__version__], operation.bob_version)
        except BobError as error:
            refused = operation.model_copy(update={"cause": f"{error}. {error.cure}"})
            self.writer.write(refused.with_state(State.ABORTING), version)
            raise

    def _judge(self, kind: Kind, context: OperationContext) -> None:
        """Repeat the checks that were made when the operation was submitted."""
        operation = context.operation
        alone = any(scope in ALONE for scope in operation.scopes)

        def judge(seen: ClusterView) -> None:
            others = {scope: by for scope, by in seen.held.items() if by != operation.id}
            view = replace(seen, held=others)
            kind.check(context.request, view)
            refuse_guarded(tuple(kind.guards(context.request, view)), operation.accepted)

        views = self._means.views
        try:
            outlast(lambda: judge_by(views, judge, alone), context.say, context.clock)
        except (Unreachable, LockLost, Conflict):
            raise
        except BobError as error:
            self._fail(error)
            raise

    def _fail(self, error: BobError) -> None:
        try:
            self.writer.fail(self.operation, error)
        except (BobError, KeyError) as other:  # the record is unchanged and is picked up again
            logs.get().warning("not written", operation=self.operation, error=str(other))


def _request(operation: Operation) -> Request:
    return Request(operation.kind, operation.target, operation.params, operation.accepted)


def _untouched(operation: Operation) -> bool:
    return all(step.state is StepState.PENDING for step in operation.steps)


def _afterwards(context: OperationContext, ended: Operation) -> None:
    """Delete the operation's tasks and announce its outcome.

    After a crash, housekeeping deletes the tasks instead.
    """
    try:
        context.tasks.forget()
        if ended.state in FINISHED:
            context.consul.event.fire(EVENT, _note(ended))
    except (BobError, ValueError) as error:
        logs.get().warning("not cleaned up", operation=ended.id, error=str(error))


def _note(ended: Operation) -> dict[str, str]:
    return {"id": ended.id, "kind": ended.kind, "target": ended.target, "state": ended.state.value}


def judge_by(views: Views, judge: Callable[[ClusterView], None], alone: bool) -> None:
    """Run `judge` on the cached view, and again on a fresh one if it refuses.

    The previous operation may have only just created a service or host that this one needs. With
    `alone`, the cached view is skipped.
    """
    if not alone:
        seen = views.get()
        try:
            judge(seen)
        except BobError:
            pass
        else:
            return
    judge(views.get(0.0))


def outlast(judge: Callable[[], None], say: Callable[[str], None], clock: Clock) -> None:
    """Retry `judge` on transient refusals for up to `GUARD_SECONDS`, reporting through `say`.

    The safety checks passed moments ago on submission, so a refusal now may be transient: a busy
    server can be unhealthy for a few seconds. Any other error from `judge` is raised at once.
    """
    deadline = Deadline(GUARD_SECONDS, clock)
    while True:
        try:
            return judge()
        except (GuardRefused, NotYet) as error:
            if deadline.passed():
                raise
            say(f"waiting: {error.message}")
        sleep(LOOK_SECONDS, clock)


class Workers:
    """A thread pool for jobs. Controlled from one thread; the workers call `on_end`.

    The pool outlives a term, so a job that is slow to stop is still tracked and its operation never
    gets a second worker.
    """

    def __init__(self, on_end: Callable[[], None], limit: int = WORKERS) -> None:
        self._on_end = on_end
        self._limit = limit
        self._jobs: dict[str, Job] = {}
        self._work: queue.SimpleQueue[tuple[Job, AbstractContextManager[None]]] = (
            queue.SimpleQueue()
        )
        self._ended: queue.SimpleQueue[Job] = queue.SimpleQueue()
        self._changing = threading.Lock()
        self._idle = 0

    @property
    def modes(self) -> dict[str, Mode]:
        """The mode of each running job, by operation id."""
        return {name: job.mode for name, job in self._jobs.items()}

    @property
    def jobs(self) -> tuple[Job, ...]:
        """The running jobs, oldest operation first. Thread-safe."""
        return tuple(job for _, job in sorted(self._jobs.copy().items()))

    @property
    def free(self) -> int:
        """The number of free worker slots."""
        return self._limit - len(self._jobs)

    def start(self, job: Job, surrounding: AbstractContextManager[None]) -> None:
        """Run a job on a worker thread, inside the `surrounding` context manager."""
        self._jobs[job.operation] = job
        with self._changing:
            new = self._idle == 0
            self._idle -= not new
        self._work.put((job, surrounding))
        if new:
            threading.Thread(target=self._serve, name="worker", daemon=True).start()

    def interrupt(self, operation: str, reason: str) -> None:
        """Stop a job at its next wait, or before its next step."""
        self._jobs[operation].interrupt.set(reason)

    def interrupt_all(self, reason: str) -> None:
        """Stop every job."""
        for job in self._jobs.values():
            job.interrupt.set(reason)

    def collect(self) -> list[Job]:
        """Remove and return the jobs that have finished since the last call."""
        found: list[Job] = []
        while not self._ended.empty():
            job = self._ended.get()
            del self._jobs[job.operation]
            found.append(job)
        return found

    def drain(self, seconds: float, clock: Clock) -> bool:
        """Wait up to `seconds` for all jobs to finish, and return whether they did."""
        end = clock.now() + seconds
        while self._jobs and clock.now() < end:
            self.collect()
            clock.sleep(0.02)
        return not self._jobs

    def _serve(self) -> None:
        while True:
            try:
                job, surrounding = self._work.get(timeout=IDLE_SECONDS)
            except queue.Empty:
                with self._changing:
                    if self._idle == 0:  # a job is about to be queued for this thread
                        continue
                    self._idle -= 1
                    return
            with surrounding:
                job.perform()
            with self._changing:
                self._idle += 1
            self._ended.put(job)
            self._on_end()
