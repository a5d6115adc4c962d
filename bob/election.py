"""Leader election among the agents, using a Consul lock, an epoch and guarded writes.

Safety against two leaders does not depend on timing: every write by the leader is a transaction
that fails if it no longer holds the lock. The local clock only stops a partitioned leader from
starting actions outside Consul.

`decide` chooses the next action and `leadership` determines whether we lead. Both are pure;
`Elector` does the I/O. The session id outlives the process, so a restarted agent continues as the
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
RETRY_SECONDS = 0.25  # between attempts after a failure, and during a lock delay
DRIFT = 0.05  # quartz clocks differ by 0.01 %; the rest allows for CPU starvation
MAX_LOCK_DELAY = 60.0  # Consul's limit


@dataclass(frozen=True, slots=True)
class View:
    """One agent's knowledge of the election. Times are seconds on its own clock.

    - `renewed`: when the last acknowledged renewal was sent.
    - `key`, `index`: the leader key as last read and its Consul index; 0 forces a new read.
    - `not_before`: the earliest time to retry a free lock that was refused because of its lock
      delay.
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
        """Whether we held the lock when the key was last read."""
        return bool(self.session) and self.holder == self.session


@dataclass(frozen=True, slots=True)
class Leadership:
    """The right to act as leader, until `valid_until` on the local clock.

    `epoch` increases with each new holder. It accompanies every action outside Consul, so that
    actions of a former leader can be recognised and rejected.
    """

    epoch: int
    session: str
    valid_until: float


@dataclass(frozen=True, slots=True)
class Create:
    """Create a session."""


@dataclass(frozen=True, slots=True)
class Renew:
    """Renew the session."""


@dataclass(frozen=True, slots=True)
class Acquire:
    """Acquire the lock or, if we already hold it, write our name into it."""


@dataclass(frozen=True, slots=True)
class Watch:
    """Read the key, blocking up to `wait` seconds for it to change."""

    wait: float


Action = Create | Renew | Acquire | Watch


def decide(view: View, now: float, timing: Timing, name: bytes) -> Action:
    """Choose a candidate's next action. `name` is the value that it writes into the key.

    While another agent leads, a candidate costs only one blocking read: it lets its session expire
    and creates a new one when the lock is free.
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
    """Return our leadership if we hold the lock and the last renewal is recent enough."""
    valid_until = view.renewed + timing.validity
    if view.key is None or not view.leads or now >= valid_until:
        return None
    return Leadership(view.key.lock_index, view.session, valid_until)


@dataclass(frozen=True, slots=True)
class Timing:
    """Election timing, in seconds.

    Consul releases the lock of an unresponsive leader

    - when gossip declares its host dead, 2 to 3 s after a power loss, or
    - `ttl` to 2 * `ttl` after its last renewal, if only its process is dead,

    and grants it to another agent `lock_delay` later. The leader renews every `interval`, and a
    call may take up to `timeout`. It acts for `ttl` - `margin` from the moment it *sent* the last
    acknowledged renewal, so it stops before the session expires on the servers' clock:
        margin >= DRIFT * ttl

    Leadership survives a watch that times out followed by a renewal that times out:
        interval * (1 + JITTER) + 3 * timeout + 2 * RETRY_SECONDS <= ttl - margin

    Consul requires a `ttl` of at least 10 s (`session_ttl_min`) and a `lock_delay` of at most 60 s.
    """

    ttl: float = 10.0
    interval: float = 2.0
    timeout: float = 2.0
    margin: float = 1.0
    lock_delay: float = 1.0

    def __post_init__(self) -> None:
        """Raise `UsageError` if the values violate a timing constraint."""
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
        """How long a leader may act after sending a renewal that was acknowledged."""
        return self.ttl - self.margin

    @property
    def slowest_renewal(self) -> float:
        """The longest gap between acknowledged renewals if a watch and a renewal are lost."""
        return self.interval * (1 + JITTER) + 3 * self.timeout + 2 * RETRY_SECONDS


def _boot_time() -> float:
    return time.clock_gettime(time.CLOCK_BOOTTIME)


BOOT_CLOCK = Clock(now=_boot_time)
"""Seconds since boot, including suspend, so that leadership expires while the host sleeps."""


class Elector:
    """One agent's participation in the election.

    Call `step`, `run` and finally `resign` from a single thread; the rest is thread-safe. `consul`
    must be a client of the local Consul agent, because the session is tied to this node, with a
    timeout of `timing.timeout`. It needs write access to the node's sessions and to the leader key.
    Each component that elects its own leader uses a different `key`.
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
        self._fault = logs.Fault("election")  # Consul may be down for days, and we poll often
        self.elected = threading.Event()
        """Set on election, to wake waiting threads. Only `leadership` is authoritative."""

    def run(self, stop: threading.Event) -> None:
        """Campaign until `stop` is set. The last step may block in a read for 30 s."""
        while not stop.is_set():
            self.step()

    def step(self) -> None:
        """Perform the next action. On failure, log it and pause before the next attempt."""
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
                self._reread()  # the request may still have succeeded
            sleep(RETRY_SECONDS, self._clock)
        self._log_change()

    def leadership(self) -> Leadership:
        """Return our leadership. Raises `LockLost` if we do not lead or cannot be sure."""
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
        """The leader key as last read, regardless of which agent holds it."""
        return self._view.key

    def commit(self, txn: Txn) -> TxnResult:
        """Commit a transaction only if we hold the lock at that moment.

        Otherwise raises `LockLost` and suspends leadership until the key has been read again.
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
        """Release the lock and session on shutdown, so another agent can lead at once."""
        view = self._view
        self._start_anew(View())
        self._memory.save("")
        if not view.session:
            return
        try:
            self._consul.kv.release(self._key, b"", view.session)
            self._consul.session.destroy(view.session)
        except Unreachable as error:  # the session will expire instead
            logs.get().warning("not resigned", error=str(error))

    def _act(self, action: Action) -> None:
        view, sent, timing = self._view, self._clock.now(), self._timing
        match action:
            case Create():
                session = self._consul.session.create(
                    SESSION_NAME, ttl=timing.ttl, lock_delay=timing.lock_delay, checks=[SERF_HEALTH]
                )
                self._start_anew(replace(view, session=session, renewed=sent))
                # Save the session before it can hold the lock. If the disk is full, we can still
                # lead with it.
                self._memory.save(session)
            case Renew():
                self._consul.session.renew(view.session)
                with self._changing:
                    self._view = replace(self._view, renewed=sent)
            case Acquire():
                taken = self._consul.kv.acquire(self._key, self._name, view.session)
                # The response contains neither the epoch nor the holder, so read the key.
                self._reread(0.0 if taken else RETRY_SECONDS)
            case Watch(wait):
                read = self._consul.kv.read(self._key, index=view.index, wait=wait)
                with self._changing:
                    if self._view is view:  # otherwise a commit has updated the view meanwhile
                        self._view = replace(view, key=read.value, index=read.index)

    def _reread(self, patience: float = 0.0) -> None:
        """Invalidate the cached key, so that we do not lead until it has been read again.

        The next attempt to acquire a free lock is delayed by `patience` seconds.
        """
        not_before = self._clock.now() + patience
        with self._changing:
            self._view = replace(self._view, key=None, index=0, not_before=not_before)

    def _start_anew(self, view: View) -> None:
        """Replace the view. Only used while not leading, so no commit can race with it."""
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
    """Storage for one session id."""

    def load(self) -> str:
        """Return the stored id, or "" if there is none."""

    def save(self, session: str) -> None:
        """Store the id; "" clears it. Raises `Permanent` if there is no space."""


class SessionFile:
    """A session id stored under /run, so that a rebooted host does not reuse its session.

    The creating process locks the file until it exits. Two processes sharing a session would both
    hold the leader lock, with the same epoch. Raises `Permanent` if the file is already locked.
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
        """Release the file lock."""
        self._lock.close()
