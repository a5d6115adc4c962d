"""Which agent leads: a lock in Consul, its epoch, and the guard on everything the leader writes.

Time does not protect from two leaders; the guard does: every write of the leader is a transaction
that fails when the lock is no longer its own. Local time only stops a leader that was cut off from
starting things outside of Consul.

`decide` says what to do next, and `leadership` whether we lead, both without I/O and clock; an
`Elector` does it. The session id outlives the process, so that a restarted agent goes on as the
same leader.
"""

from __future__ import annotations

import json
import threading
import time
import uuid
from contextlib import ExitStack
from dataclasses import dataclass, replace
from math import inf
from pathlib import Path
from typing import Protocol

from bob import logs
from bob.clients.consul import SERF_HEALTH, Consul, KvEntry, SessionGone, Txn, TxnResult
from bob.clients.consul.kv import WAIT_SECONDS
from bob.clients.consul.library import JITTER
from bob.clients.http import Unreachable
from bob.errors import BobError, LockLost, Permanent, UsageError
from bob.keys import LEADER_KEY
from bob.paths import exclusive, private_folder, write_private
from bob.waiting import Clock, sleep

SESSION_NAME = "bob leader election"
RETRY_SECONDS = 0.25  # between attempts after a failure, and while a lock delay runs
DRIFT = 0.05  # two quartz clocks differ by 0.01 %; the rest is for a process that gets no CPU
MAX_LOCK_DELAY = 60.0  # limit of Consul


@dataclass(frozen=True, slots=True)
class View:
    """What one agent knows. Moments are seconds of its own clock.

    `renewed`: when the last renewal that was answered was sent. `key` is the leader key as last
    read and `index` its place in time, 0 when it has to be read again. `not_before`: a free lock
    was refused, so its delay runs; asking earlier is useless.
    """

    session: str = ""
    renewed: float = -inf
    key: KvEntry | None = None
    index: int = 0
    not_before: float = -inf

    @property
    def holder(self) -> str:
        """The session that holds the lock, "" for none."""
        return self.key.session if self.key else ""

    @property
    def leads(self) -> bool:
        """The lock was ours when the key was last read."""
        return bool(self.session) and self.holder == self.session


@dataclass(frozen=True, slots=True)
class Leadership:
    """The right to act as leader, until `valid_until` on the local clock.

    `epoch` rises with each new holder and goes along with every effect outside of Consul, so that
    the effect of an older leader can be told and refused.
    """

    epoch: int
    session: str
    valid_until: float


@dataclass(frozen=True, slots=True)
class Create:
    """Make a session."""


@dataclass(frozen=True, slots=True)
class Renew:
    """Renew the session."""


@dataclass(frozen=True, slots=True)
class Acquire:
    """Take the lock, or as its holder write our name into it."""


@dataclass(frozen=True, slots=True)
class Watch:
    """Read the key; wait up to `wait` seconds for it to differ from what was read before."""

    wait: float


Action = Create | Renew | Acquire | Watch


def decide(view: View, now: float, timing: Timing, name: bytes) -> Action:
    """The next action of an agent that wants to lead; `name` is what it writes into the key.

    As long as another one leads, all it costs is one blocking read: the session of an agent that
    does not lead is left to run out, and made anew when the lock is free.
    """
    if not view.index:
        return Watch(0)
    if view.holder and not view.leads:
        return Watch(WAIT_SECONDS)
    if not view.session:
        return Create()
    left = view.renewed + timing.interval - now
    if left <= 0:
        return Renew()
    if view.leads:
        named = view.key is not None and view.key.value == name
        return Watch(left) if named else Acquire()
    if now < view.not_before:
        return Watch(min(left, RETRY_SECONDS))
    return Acquire()


def leadership(view: View, now: float, timing: Timing) -> Leadership | None:
    """Our leadership, when we have the lock and heard so recently enough."""
    valid_until = view.renewed + timing.validity
    if view.key is None or not view.leads or now >= valid_until:
        return None
    return Leadership(view.key.lock_index, view.session, valid_until)


@dataclass(frozen=True, slots=True)
class Timing:
    """Seconds. Consul frees the lock of a leader that falls silent

    - when gossip calls its host dead, 2 to 3 s after a loss of power, or
    - `ttl` to 2 * `ttl` after its last renewal, when only its process is dead;

    and gives it to another `lock_delay` later. The leader renews every `interval`; a call may take
    `timeout`. It acts for `ttl` - `margin` from the moment it *sent* the last renewal that was
    answered, so it stops before its time is over on the servers' clock:

        margin >= DRIFT * ttl

    A watch that gets no answer and then a renewal that gets none do not cost the leadership:

        interval * (1 + JITTER) + 3 * timeout + 2 * RETRY_SECONDS <= ttl - margin

    Consul takes `ttl` from 10 s (`session_ttl_min`) and `lock_delay` up to 60 s.
    """

    ttl: float = 10.0
    interval: float = 2.0
    timeout: float = 2.0
    margin: float = 1.0
    lock_delay: float = 1.0

    def __post_init__(self) -> None:
        """Raise `UsageError` when a rule is broken."""
        if min(self.ttl, self.interval, self.timeout) <= 0:
            raise UsageError("election: ttl, interval and timeout must be above 0")
        if not 0 <= self.lock_delay <= MAX_LOCK_DELAY:
            raise UsageError(
                f"election: lock_delay {self.lock_delay:g} s is not within 0 to {MAX_LOCK_DELAY:g}"
            )
        if self.margin < DRIFT * self.ttl:
            raise UsageError(
                f"election: margin {self.margin:g} s is below {DRIFT:.0%} of ttl {self.ttl:g} s",
                cure="Raise margin: clocks drift, and a busy host is late.",
            )
        if self.slowest_renewal > self.validity:
            raise UsageError(
                f"election: a renewal may take {self.slowest_renewal:g} s (interval * {1 + JITTER} "
                f"+ 3 * timeout + {2 * RETRY_SECONDS:g}), but leadership is valid for "
                f"{self.validity:g} s (ttl - margin)",
                cure="Raise ttl, or lower interval or timeout.",
            )

    @property
    def validity(self) -> float:
        """How long a leader may act after it sent a renewal that was answered."""
        return self.ttl - self.margin

    @property
    def slowest_renewal(self) -> float:
        """From one answered renewal to the next when a watch and a renewal are lost between."""
        return self.interval * (1 + JITTER) + 3 * self.timeout + 2 * RETRY_SECONDS


def _boot_time() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


BOOT_CLOCK = Clock(now=_boot_time)
"""Seconds since boot, those the host was suspended included: a leader that slept is not valid."""


class Elector:
    """One agent's part in the election.

    `step`, `run` and, after that, `resign` belong to one thread; the rest to any.

    `consul` is the agent of this node (the session lives and dies with this node) with a timeout of
    `timing.timeout`. It needs the rights to write sessions of the node and the leader key.
    Each part of Bob that has one leader of its own elects it by another `key`.
    """

    def __init__(
        self,
        consul: Consul,
        node: str,
        memory: SessionMemory,
        timing: Timing | None = None,
        clock: Clock = BOOT_CLOCK,
        key: str = LEADER_KEY,
    ) -> None:
        self._key = key
        self._consul = consul
        self._memory = memory
        self._timing = timing or Timing()
        self._clock = clock
        self._name = json.dumps({"node": node, "instance": uuid.uuid4().hex}).encode()
        self._view = View(session=memory.load())
        self._changing = threading.Lock()
        self._epoch = 0  # as last logged
        self._fault = logs.Fault("election")  # Consul may be away for days, and we ask often
        self.elected = threading.Event()
        """For whoever waits to lead. Only `leadership` tells whether we still do."""

    def run(self, stop: threading.Event) -> None:
        """Take part until `stop` is set; the last step may be a blocking read of half a minute."""
        while not stop.is_set():
            self.step()

    def step(self) -> None:
        """Do the next thing. Failures are logged and lead to another attempt a moment later."""
        action = decide(self._view, self._clock.now(), self._timing, self._name)
        try:
            self._act(action)
            self._fault.passed()
        except SessionGone:
            logs.get().warning("session gone", session=self._view.session)
            self._memory.save("")
            self._start_anew(View())
        except BobError as error:
            self._fault.failed(error)
            if isinstance(action, Acquire):
                self._reread()  # it may have been carried out
            sleep(RETRY_SECONDS, self._clock)
        self._log_change()

    def leadership(self) -> Leadership:
        """Our leadership now. Raises `LockLost` when we do not lead or cannot be sure."""
        found = leadership(self._view, self._clock.now(), self._timing)
        if found is None:
            raise LockLost(
                "this agent is not the leader",
                cure="The new leader continues; read the state again.",
            )
        return found

    @property
    def leads(self) -> bool:
        """Whether we lead now, as far as we can be sure."""
        return leadership(self._view, self._clock.now(), self._timing) is not None

    @property
    def lock(self) -> KvEntry | None:
        """The leader key as last read: who leads, also when that is another agent."""
        return self._view.key

    def commit(self, txn: Txn) -> TxnResult:
        """Commit as leader: nothing is written unless the lock is ours at that moment.

        Raises `LockLost` when it is not, and gives up leadership until the key was read again.
        """
        held = self.leadership()
        guard = len(txn.operations)
        result = txn.check_session(self._key, held.session).commit()
        if guard in result.failed:
            self._reread()
            raise LockLost(
                f"epoch {held.epoch} is over, nothing was written: {'; '.join(result.errors)}",
                cure="The new leader continues; read the state again.",
            )
        return result

    def resign(self) -> None:
        """Give up lock and session at a clean stop, so that another leads without any delay."""
        view = self._view
        self._start_anew(View())
        self._memory.save("")
        if not view.session:
            return
        try:
            self._consul.kv.release(self._key, b"", view.session)
            self._consul.session.destroy(view.session)
        except Unreachable as error:  # then its time runs out by itself
            logs.get().warning("not resigned", error=str(error))

    def _act(self, action: Action) -> None:
        view, sent, timing = self._view, self._clock.now(), self._timing
        match action:
            case Create():
                session = self._consul.session.create(
                    SESSION_NAME, ttl=timing.ttl, lock_delay=timing.lock_delay, checks=[SERF_HEALTH]
                )
                self._start_anew(replace(view, session=session, renewed=sent))
                # Before it can hold the lock. When there is no room we can still lead with it.
                self._memory.save(session)
            case Renew():
                self._consul.session.renew(view.session)
                with self._changing:
                    self._view = replace(self._view, renewed=sent)
            case Acquire():
                taken = self._consul.kv.acquire(self._key, self._name, view.session)
                # The answer tells neither the epoch nor who refused us: read it.
                self._reread(0.0 if taken else RETRY_SECONDS)
            case Watch(wait):
                read = self._consul.kv.read(self._key, index=view.index, wait=wait)
                with self._changing:
                    if self._view is view:  # else a commit has found out more in the meantime
                        self._view = replace(view, key=read.value, index=read.index)

    def _reread(self, patience: float = 0.0) -> None:
        """Forget who holds the lock: we do not lead until we have read it.

        A free lock is not asked for before `patience` seconds have passed.
        """
        not_before = self._clock.now() + patience
        with self._changing:
            self._view = replace(self._view, key=None, index=0, not_before=not_before)

    def _start_anew(self, view: View) -> None:
        """Replace the view while we do not lead, so no commit can change it meanwhile."""
        with self._changing:
            self._view = view

    def _log_change(self) -> None:
        found = leadership(self._view, self._clock.now(), self._timing)
        epoch = found.epoch if found else 0
        if epoch:
            self.elected.set()
        else:
            self.elected.clear()
        if epoch != self._epoch:
            logs.get().info("leading" if epoch else "not leading", epoch=epoch or self._epoch)
            self._epoch = epoch


class SessionMemory(Protocol):
    """Keeps one session id."""

    def load(self) -> str:
        """The id, "" when none is kept."""

    def save(self, session: str) -> None:
        """Keep this id; "" forgets. Raises `Permanent` when there is no room for one."""


class SessionFile:
    """A file below /run: gone after a reboot, as the session of a rebooted host should be.

    The process that made this object owns the file until it ends. Two owners would both be the
    holder of one lock, and no epoch would tell them apart. Raises `Permanent` when there is one.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        private_folder(path.parent)
        self._lock = ExitStack()
        self._lock.enter_context(
            exclusive(
                path.with_name(f"{path.name}.lock"),
                seconds=0,
                holder=f"{path} is in use: another agent is running on this node",
                cure="Stop it first: systemctl stop bob-agent",
                error=Permanent,
            )
        )

    def load(self) -> str:
        try:
            return self._path.read_text().strip()
        except FileNotFoundError:
            return ""

    def save(self, session: str) -> None:
        if not session:
            self._path.unlink(missing_ok=True)
            return
        try:
            write_private(self._path, session.encode(), durable=False)
        except OSError as error:
            raise Permanent(
                f"cannot write {self._path}: {error.strerror}",
                cure=f"Free some disk space: df -h {self._path.parent}",
            ) from None

    def close(self) -> None:
        """Give the file up to another process."""
        self._lock.close()
