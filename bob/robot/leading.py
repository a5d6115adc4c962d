"""The robot's main loop, active on a server while its agent is the elected leader.

Each term has its own loop, which watches the operations and starts and stops workers.
"""

from __future__ import annotations

import re
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from math import inf

from bob import logs
from bob.clients.consul import Consul, Indexed, KvEntry
from bob.clients.consul.kv import leader_of
from bob.clients.nomad import Nomad
from bob.election import Elector
from bob.errors import BobError, LockLost
from bob.keys import OPERATIONS, PAUSE_KEY, PAYLOADS, TASKS
from bob.operations.duty import Duty, duties
from bob.operations.record import ConsulStore, Leader
from bob.provision.install import Binary
from bob.robot.attending import Attendant
from bob.robot.decide import (
    ENDS,
    RESTART_SECONDS,
    Ended,
    Figures,
    Look,
    Mode,
    StatusLine,
    decide,
    outdated,
)
from bob.robot.epoch import LeaderEpoch, Means, Reader, Records, Source, Views, Watch, WriteFence
from bob.robot.performing import Job, Workers
from bob.state.cluster_records import sense
from bob.state.pause import Pause, parse_pause
from bob.state.view import ClusterView
from bob.waiting import SYSTEM_CLOCK, Clock
from inventory import NetworkName

TICK_SECONDS = 0.2  # between checks of our leadership and of a pause's expiry
REST_SECONDS = 0.5  # the same while no operation is running
ATTEND_SECONDS = 0.5
ATTEND_PATIENCE = 600.0  # building a view takes two minutes if all servers hang
WHOLE = "cluster"  # the scope of work on the whole cluster
HOUSE_SECONDS = 60.0
AT_ONCE = 100  # a transaction holds 128 operations
OF_AN_OPERATION = re.compile(r".+/([0-9A-Z]{26})\.[^/]+")  # <node>/<ulid>.<step>
LOOK_SECONDS = 0.02  # between leadership checks just after an election
FOLLOW_SECONDS = 0.5  # between a follower's checks of the stop flag
RETRY_SECONDS = 5.0  # after a bug, since each attempt logs a traceback
STOP_SECONDS = 5.0  # for jobs to reach a wait; any still running can no longer write
SILENT_SECONDS = 60.0  # a blocking read takes 27 s, and its response may be late
PATIENCE = 60.0  # none of this thread's own requests takes longer than 10 s


class RobotLoop:
    """The leader's loop for one term. Watches and workers set `wake` to signal a change."""

    def __init__(
        self,
        means: Means,
        workers: Workers,
        fence: WriteFence,
        duties: Sequence[Duty],
        figures: Figures,
        wake: threading.Event,
    ) -> None:
        self._means = means
        self._term = means.term
        self._clock = means.clock
        self._workers = workers
        self._fence = fence
        self._figures = figures
        self._wake = wake
        self.status_line = StatusLine(epoch=means.term.epoch)
        self._attendant = Attendant(duties, means, figures, self.status_line.remarks)
        kv = means.consul.kv
        self._operations: Watch[Records] = Watch(
            Reader(means.consul, means.clock).read, wake.set, means.clock
        )

        def read_pause(index: int) -> Indexed[KvEntry | None]:
            return kv.read(PAUSE_KEY, index=index)

        self._pauses: Watch[KvEntry | None] = Watch(read_pause, wake.set, means.clock)
        catalog = means.consul.catalog

        def read_failed(index: int) -> Indexed[frozenset[str]]:
            return catalog.failed_nodes(index=index)

        self._alarm = threading.Event()
        self._failed: Watch[frozenset[str]] = Watch(read_failed, self._alarm.set, means.clock)
        self._ended: dict[str, Ended] = {}
        self._queue: deque[tuple[str, Mode]] = deque()
        self._judged: tuple[object, bool] = (None, False)
        self._again = inf
        self._attended = self._clock.now()
        self._over = False

    @property
    def answered(self) -> float:
        """The clock time of Consul's last response about the operations."""
        return self._operations.at

    def run(self, stop: threading.Event, alive: Callable[[], None]) -> None:
        """Lead until `stop` is set or leadership is lost. Jobs may still be stopping on return.

        `alive` is called only while both this thread and the duty thread make progress, because a
        hung leader would prevent any other agent from leading.
        """
        self._operations.start()
        self._pauses.start()
        self._failed.start()
        threading.Thread(target=self._attend, name="duties", daemon=True).start()
        try:
            with self._fence.working_for(self._term):
                while not stop.is_set() and not self._term.over:
                    self.cycle()
                    if self._clock.now() - self._attended < ATTEND_PATIENCE:
                        alive()
                    self._wake.wait(TICK_SECONDS if self._workers.jobs else REST_SECONDS)
                    self._wake.clear()
        finally:
            self._over = True
            self._operations.stop()
            self._pauses.stop()
            self._failed.stop()
            self._workers.interrupt_all("this agent is stepping down")

    def cycle(self) -> None:
        """Collect finished jobs, replan if anything has changed, and start runnable jobs."""
        self._collect()
        records, paused = self._operations.latest, self._paused()
        trouble = self._operations.trouble or self._pauses.trouble
        self.status_line.trouble = f"Consul is not responding: {trouble}" if trouble else ""
        if records is None or paused is None:
            return
        now = self._clock.now()
        if self._judged != (records, paused) or now >= self._again:
            self._judge(records, paused, now)
        while self._queue and self._workers.free > 0:
            self._start(*self._queue.popleft())
        self.status_line.working = [
            (job.writer.operation, job.writer.said)
            for job in self._workers.jobs
            if job.writer.operation
        ]

    def _judge(self, records: Indexed[Records], paused: bool, now: float) -> None:
        began = time.perf_counter()
        self._judged = (records, paused)
        self.status_line.records = records.value
        present = (seen.operation.id for seen in records.value)
        for name in outdated(self._ended, records.index, present):
            del self._ended[name]
        plan = decide(Look(records.value, self._workers.modes, self._ended, paused), now)
        self._queue, self._again = deque(plan.start), plan.again
        for name in plan.interrupt:
            self._workers.interrupt(name, "the robot is paused" if paused else "it was changed")
        self._figures.cycled(time.perf_counter() - began)

    def _start(self, name: str, mode: Mode) -> None:
        if name not in self._workers.modes:
            self._figures.started += 1
            job = Job(name, mode, self._means)
            self._workers.start(job, self._fence.working_for(self._term))

    def _collect(self) -> None:
        now = self._clock.now()
        for job in self._workers.collect():
            self._ended[job.operation] = Ended(job.writer.version, now)
            # The operation may be unfinished. After an interrupt, replan without delay.
            delay = 0.0 if job.interrupt.is_set else RESTART_SECONDS
            self._again = min(self._again, now + delay)
            last = job.writer.operation
            if last and WHOLE in last.scopes:  # it may have changed the tokens
                self._means.nomad.forget()
            if last and last.state in ENDS:
                self._figures.ended[last.state.value] += 1

    def _paused(self) -> bool | None:
        """Return whether the robot is paused, or None if unknown. Delete an expired pause."""
        found = self._pauses.latest
        if found is None:
            return None
        entry = found.value
        pause = _in_force(entry)
        if entry and pause is None:
            self._end_pause(entry)
        self.status_line.pause = pause
        return pause is not None

    def _end_pause(self, entry: KvEntry) -> None:
        try:
            self._term.commit(self._means.consul.txn().delete_cas(entry.key, entry.modify_index))
        except BobError as error:  # retried in the next cycle
            logs.get().warning("pause not removed", error=str(error))

    def _attend(self) -> None:
        """Run duties and housekeeping until the term ends, surviving any error."""
        keep_house_at, attend_at = self._clock.now(), -inf
        with self._fence.working_for(self._term):
            while not self._over:
                self._alarm.wait(ATTEND_SECONDS)
                now = self._attended = self._clock.now()
                if self._over or self._term.over or self._paused_or_unknown:
                    self._clock.sleep(ATTEND_SECONDS)
                    continue
                try:
                    if self._alarm.is_set():  # a host has failed, or is back
                        self._alarm.clear()
                        self._attendant.hurry()
                        attend_at = now
                    if now >= attend_at:
                        attend_at = self._attendant.attend()
                    if now >= keep_house_at:
                        keep_house_at = now + HOUSE_SECONDS
                        keep_house(self._means.consul, self._term)
                except BobError as error:
                    logs.get().warning("duties", error=str(error))
                except Exception as error:
                    logs.get().error("BUG", error=repr(error), exc_info=True)

    @property
    def _paused_or_unknown(self) -> bool:
        """Whether duties must wait. Reads the watch, since the status line may lag behind."""
        found = self._pauses.latest
        return found is None or _in_force(found.value) is not None


def _in_force(entry: KvEntry | None) -> Pause | None:
    pause = parse_pause(entry.value) if entry else None
    return pause if pause and pause.in_force(time.time()) else None


def keep_house(consul: Consul, leader: Leader) -> None:
    """Delete orphaned tasks and trim the operation history.

    Orphans are rare: an operation cleans up when it finishes, unless its leader dies. Tasks are
    listed before operations, so a task whose operation is missing is certain to be an orphan.
    """
    keys = [*consul.kv.keys(TASKS), *consul.kv.keys(PAYLOADS)]
    unfinished = {key.removeprefix(OPERATIONS) for key in consul.kv.keys(OPERATIONS)}
    lost = [
        key
        for key in keys
        if (match := OF_AN_OPERATION.fullmatch(key)) and match[1] not in unfinished
    ]
    for first in range(0, len(lost), AT_ONCE):
        txn = consul.txn()
        for key in lost[first : first + AT_ONCE]:
            txn.delete(key)
        leader.commit(txn)
    trimmed = ConsulStore(consul, leader).trim()
    if lost or trimmed:
        logs.get().info("cleaned up", tasks=len(lost), records=trimmed)


class Robot:
    """One server's robot: runs operations and duties while elected, and idles otherwise.

    - `elector`: the caller keeps it running, including while `run` shuts down.
    - `networks`: clients of the local Consul agents with the robot's permissions. They must not be
      shared with the elector, since they reject every write while this agent does not lead.
    - `nomad`: creates a client with management permissions; called only while leading.
    - `programs`: returns the binaries to install on a bare host.
    - `look`: builds a view of the cluster.
    - `attends_to`: returns the duties.
    """

    def __init__(
        self,
        node: str,
        networks: Mapping[NetworkName, Consul],
        elector: Elector,
        nomad: Callable[[], Nomad],
        programs: Callable[[], tuple[Binary, ...]] = tuple,
        clock: Clock = SYSTEM_CLOCK,
        *,
        look: Callable[[Mapping[NetworkName, Consul], Nomad], ClusterView] = sense,
        attends_to: Callable[[], Sequence[Duty]] = duties,
    ) -> None:
        self._node = node
        self._networks = networks
        self._elector = elector
        self._make_nomad = nomad
        self._programs = programs
        self._clock = clock
        self._look = look
        self._attends_to = attends_to
        self._fence = WriteFence(elector)
        self._fence.install(networks.values())
        self._wake = threading.Event()
        self._workers = Workers(self._wake.set)
        self._figures = Figures()
        self.repairs = self._figures.repairs
        self._leading: RobotLoop | None = None
        self._beat = clock.now()
        self._broken = ""

    def run(self, stop: threading.Event, beat: Callable[[float], None] = lambda _: None) -> None:
        """Lead whenever elected, until `stop` is set. After it returns, no job can write.

        The elector may then resign so that another agent leads at once. While there is progress,
        `beat` is called with the maximum number of seconds until its next call.
        """

        def alive() -> None:
            beat(PATIENCE)

        while not stop.is_set():
            alive()
            self._beat = self._clock.now()
            try:
                self._lead(LeaderEpoch(self._elector), stop, alive)
            except LockLost:
                if self._elector.elected.wait(FOLLOW_SECONDS):  # may be stale if we just lost it
                    stop.wait(LOOK_SECONDS)
            except Exception as error:
                logs.get().error("BUG", error=repr(error), exc_info=True)
                self._broken = f"BUG: {error!r}"
                stop.wait(RETRY_SECONDS)

    def sentence(self) -> str:
        """Describe what the robot is doing and why, or which node leads."""
        if leading := self._leading:
            return leading.status_line.sentence()
        leader = leader_of(self._elector.lock)
        if leader == self._node:
            return f"{leader} is the leader but idle: {self._broken or 'it has just started'}"
        return f"{leader} is the leader" if leader else "no leader"

    def healthy(self) -> bool:
        """Return whether the loop makes progress and, if leading, Consul responded recently."""
        leading = self._leading
        last = leading.answered if leading else self._beat
        return not self._broken and last > self._clock.now() - SILENT_SECONDS

    def metrics(self) -> dict[str, float]:
        """Return the metrics by name. `_total` counters are monotonic within this process."""
        leading = self._leading
        return self._figures.metrics(leading.status_line if leading else None)

    def _lead(self, term: LeaderEpoch, stop: threading.Event, alive: Callable[[], None]) -> None:
        nomad = Source(self._guarded_nomad)
        views = Views(lambda: self._look(self._networks, nomad.get()), self._clock)
        means = Means(self._networks, nomad, term, views, self._clock, self._programs, self._look)
        leading = RobotLoop(
            means, self._workers, self._fence, self._attends_to(), self._figures, self._wake
        )
        self._leading = leading
        self._broken = ""
        logs.get().info("term started", epoch=term.epoch)
        try:
            leading.run(stop, alive)
            if stop.is_set() and not self._workers.drain(STOP_SECONDS, self._clock):
                logs.get().warning("jobs still running", operations=list(self._workers.modes))
        finally:
            term.end()
            self._leading = None
            logs.get().info("term ended", epoch=term.epoch)

    def _guarded_nomad(self) -> Nomad:
        made = self._make_nomad()
        self._fence.install([made])
        return made
