"""One term of leadership: its shared resources, and guards against writes after it ends.

The shared resources are clients, views of the cluster, and watches on the operation records.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Generic, TypeVar

from bob import logs
from bob.clients.api import Api
from bob.clients.consul import Consul, Indexed, KvEntry, Txn, TxnResult
from bob.clients.nomad import Nomad
from bob.election import Elector, Leadership
from bob.errors import BobError, Conflict, LockLost
from bob.keys import OPERATIONS
from bob.operations.record import Operation
from bob.provision.install import Binary
from bob.robot.decide import ObservedOperation
from bob.state.cluster_records import sense
from bob.state.view import ClusterView
from bob.waiting import Clock
from inventory import NetworkName

T = TypeVar("T")
Records = tuple[ObservedOperation, ...]
SLICE_SECONDS = 0.2  # maximum delay before a wait notices an interrupt
SHARED_SECONDS = 2.0  # maximum age of a shared view
PAUSE_SECONDS = 0.1  # between reads, to coalesce bursts of writes
QUIET_SECONDS = 0.5  # after two reads without a change
SHARE = 20  # reading takes at most 1/20 of a core, however much there is to read
RETRY_SECONDS = 0.5


class LeaderEpoch:
    """A `Leader` that is valid for one uninterrupted term.

    Construction raises `LockLost` if this agent does not lead. After `end` the object stays invalid
    even if the same agent leads again, so that a delayed thread cannot run alongside its successor.
    """

    def __init__(self, elector: Elector) -> None:
        self._elector = elector
        self._ended = False
        self.epoch = elector.leadership().epoch

    def leadership(self) -> Leadership:
        """Return our leadership, or raise `LockLost`."""
        found = self._elector.leadership()
        if self._ended or found.epoch != self.epoch:
            raise LockLost(
                f"epoch {self.epoch} is over",
                cure="The new leader continues; read the state again.",
            )
        return found

    def commit(self, txn: Txn) -> TxnResult:
        """Commit, provided that we still lead. Raises `LockLost`."""
        self.leadership()
        return self._elector.commit(txn)

    def end(self) -> None:
        """End the term, rejecting all further writes."""
        self._ended = True

    @property
    def over(self) -> bool:
        """Whether writes in this term are currently rejected."""
        try:
            self.leadership()
        except LockLost:
            return True
        return False


class WriteFence:
    """Blocks a thread's writes with the robot's permissions once its term is over.

    A thread not bound to a term, such as one started by a step, may write while this agent leads.
    """

    def __init__(self, elector: Elector) -> None:
        self._elector = elector
        self._local = threading.local()

    def install(self, clients: Iterable[Api]) -> None:
        """Guard every mutating request of these clients."""
        for client in clients:
            client.http.before_write = self.check

    def check(self) -> None:
        """Raise `LockLost` unless the calling thread may write now."""
        term: LeaderEpoch | None = getattr(self._local, "term", None)
        (term or self._elector).leadership()

    @contextmanager
    def working_for(self, term: LeaderEpoch) -> Iterator[None]:
        """Bind the calling thread to `term`."""
        self._local.term = term
        try:
            yield
        finally:
            self._local.term = None


class Interrupt:
    """A signal for a worker to stop at its next wait or before its next step."""

    def __init__(self) -> None:
        self._reason = ""

    def set(self, reason: str) -> None:
        """Request a stop, with a reason such as "it was paused"."""
        self._reason = reason

    @property
    def is_set(self) -> bool:
        """Whether a stop has been requested."""
        return bool(self._reason)

    def check(self) -> None:
        """Raise `Conflict` if a stop has been requested."""
        if self._reason:
            raise Conflict(f"stopped: {self._reason}")


def working_clock(clock: Clock, term: LeaderEpoch, interrupt: Interrupt) -> Clock:
    """Return a clock whose sleep raises `LockLost` or `Conflict` when the work must stop."""

    def sleep(seconds: float) -> None:
        end = clock.now() + seconds
        while True:
            interrupt.check()
            term.leadership()
            left = end - clock.now()
            if left <= 0:
                return
            clock.sleep(min(left, SLICE_SECONDS))

    return Clock(clock.now, sleep)


class Source(Generic[T]):
    """A lazily created value, cached until invalidated. Thread-safe.

    Errors from `make` propagate, and the next call tries again.
    """

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make
        self._making = threading.Lock()
        self._made: T | None = None

    def get(self) -> T:
        """Return the value, creating it if needed."""
        with self._making:
            if self._made is None:
                self._made = self._make()
            return self._made

    def forget(self) -> None:
        """Invalidate the cached value."""
        with self._making:
            self._made = None


class Views:
    """A thread-safe cache of the cluster view, so that hundreds of operations need few reads."""

    def __init__(self, look: Callable[[], ClusterView], clock: Clock) -> None:
        self._look = look
        self._clock = clock
        self._looking = threading.Lock()
        self._view: ClusterView | None = None
        self._began = 0.0

    def get(self, age: float = SHARED_SECONDS) -> ClusterView:
        """Return a view whose collection started at most `age` seconds before this call."""
        asked = self._clock.now()
        with self._looking:
            if self._view is None or self._began < asked - age:
                began = self._clock.now()
                self._view = self._look()
                self._began = began  # only on success, or a stale view would seem fresh
            return self._view


@dataclass(frozen=True)
class Means:
    """The resources shared within one term. `look` creates an uncached view."""

    networks: Mapping[NetworkName, Consul]
    nomad: Source[Nomad]
    term: LeaderEpoch
    views: Views
    clock: Clock
    programs: Callable[[], tuple[Binary, ...]] = tuple
    look: Callable[[Mapping[NetworkName, Consul], Nomad], ClusterView] = sense

    @property
    def consul(self) -> Consul:
        """The Consul client of the mgmt network."""
        return self.networks[NetworkName.MGMT]


class Watch(Generic[T]):
    """A background thread that keeps `latest` current and calls `wake` on each change.

    `read` is a blocking read that takes an index. `trouble` is the current read error, or "". `at`
    is when Consul last responded.
    """

    def __init__(
        self, read: Callable[[int], Indexed[T]], wake: Callable[[], None], clock: Clock
    ) -> None:
        self._read = read
        self._wake = wake
        self._clock = clock
        self._over = False
        self.latest: Indexed[T] | None = None
        self.at = clock.now()
        self.trouble = ""
        self._thread = threading.Thread(target=self._run, name="watch", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Stop watching. A pending read may take another 30 s; its result is discarded."""
        self._over = True

    def _run(self) -> None:
        index, rested, cost = 0, True, 0.0
        while not self._over:
            used = time.thread_time()
            try:
                found = self._read(index)
            except BobError as error:
                index = 0
                self._tell_trouble(str(error))
                self._clock.sleep(RETRY_SECONDS)
                continue
            if self._over:
                return
            before, index = self.latest, found.index
            changed = before is None or found.value != before.value or self.trouble != ""
            self.latest, self.at, self.trouble = found, self._clock.now(), ""
            if changed:
                self._wake()
            cost += time.thread_time() - used
            rested = changed or not rested  # see `Kv.read` about absent keys
            if rested:
                self._clock.sleep(max(PAUSE_SECONDS if changed else QUIET_SECONDS, cost * SHARE))
                cost = 0.0

    def _tell_trouble(self, trouble: str) -> None:
        if trouble != self.trouble:
            logs.get().warning("not read", error=trouble)
            self.trouble = trouble
            self._wake()


class Reader:
    """Blocking reads of `bob/ops/` that track when each record version was first seen."""

    def __init__(self, consul: Consul, clock: Clock) -> None:
        self._consul = consul
        self._clock = clock
        self._known: dict[str, ObservedOperation | None] = {}
        self._versions: dict[str, int] = {}

    def read(self, index: int) -> Indexed[Records]:
        """Block until the records change from `index` and return them, skipping invalid ones."""
        found = self._consul.kv.read_all(OPERATIONS, index=index)
        now = self._clock.now()
        known = {entry.key: self._seen(entry, now) for entry in found.value}
        self._known = known
        self._versions = {entry.key: entry.modify_index for entry in found.value}
        return Indexed(tuple(seen for seen in known.values() if seen), found.index)

    def _seen(self, entry: KvEntry, now: float) -> ObservedOperation | None:
        if self._versions.get(entry.key) == entry.modify_index:
            return self._known[entry.key]
        try:
            operation = Operation.model_validate_json(entry.value)
        except ValueError as error:
            logs.get().error("not an operation", key=entry.key, error=str(error))
            return None
        if entry.key != OPERATIONS + operation.id:
            logs.get().error("not an operation", key=entry.key, error=f"it is {operation.id}")
            return None
        return ObservedOperation(operation, entry.modify_index, now)
