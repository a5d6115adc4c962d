"""The contract of operation steps, and the context that they run in. `engine` runs them.

A step can detect whether it is needed, and is idempotent.

Steps get clients with the robot's permissions, which only the leader may use: every mutating
request is preceded by a leadership check, and every KV write is conditional on the lock.
"""

from __future__ import annotations

import enum
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, ClassVar, Generic, TypeVar

from bob.clients.api import Operator
from bob.clients.consul import Consul
from bob.clients.nomad import Nomad
from bob.errors import DeadlinePassed, Permanent, Temporary
from bob.operations.record import (
    Leader,
    Operation,
    Request,
    StepRecord,
)
from bob.operations.tasks import Tasks
from bob.provision.install import Binary
from bob.state.cluster_records import ClusterRecords, sense
from bob.state.view import ClusterView
from bob.waiting import Clock, Deadline, awaiting, sleep
from inventory import NetworkName

C = TypeVar("C")


class Need(enum.Enum):
    """What a probe found."""

    DONE = "done"
    NEEDED = "needed"
    IMPOSSIBLE = "impossible"


@dataclass(frozen=True)
class Probe:
    """The result of a probe. `reason` completes the message "needed because …"."""

    need: Need
    reason: str = ""


DONE = Probe(Need.DONE)


def needed(reason: str) -> Probe:
    """Report that the step has to be applied."""
    return Probe(Need.NEEDED, reason)


def impossible(reason: str) -> Probe:
    """Report that the step cannot be applied, now or later, without outside intervention."""
    return Probe(Need.IMPOSSIBLE, reason)


class Step(ABC, Generic[C]):
    """One step of an operation, running in a context `C`.

    `probe` inspects the actual state and changes nothing. `apply` makes the probe report done. It
    may be interrupted anywhere and is then rerun, so all its effects must be idempotent. `undo`
    rolls back `apply` as far as possible, wherever that was interrupted.

    - `timeout`: in seconds. If the operator chooses it, the step sets it on construction.
    - `request_left_traces`: run `undo` even if `apply` never started, because the requester
      prepared something for the step.
    - `final`: the point of no return. Once this step has started, the operation cannot be aborted.
    - `after`: the earlier steps that this one waits for; None means the previous step. Steps that
      do not wait for each other run in parallel.
    - `warnings`: the failures that `apply` continued after. They are stored when the step is done.
    """

    name: str
    title: str
    after: tuple[str, ...] | None = None
    timeout: float = 120.0
    warnings: tuple[str, ...] = ()
    attempts: ClassVar[int] = 3
    final: ClassVar[bool] = False
    request_left_traces: ClassVar[bool] = False

    @abstractmethod
    def probe(self, context: C) -> Probe:
        """Report whether the step is done, needed or impossible."""

    @abstractmethod
    def apply(self, context: C, deadline: Deadline) -> None:
        """Perform the step. Raises `Temporary` if a retry may help, else another `BobError`."""

    def undo(self, context: C, deadline: Deadline) -> None:
        """Roll the step back when the operation is aborted. Must be idempotent."""

    def wait_until_done(
        self, context: C, deadline: Deadline, *, cure: str = "", interval: float = 0.1
    ) -> None:
        """Poll the probe until it is done. Raises `DeadlinePassed` with the last reason."""
        found = self.probe(context)
        with awaiting(lambda: [found.reason]):
            while found.need is not Need.DONE:
                if deadline.passed():
                    passed = f"timed out after {deadline.seconds:.0f} s: {found.reason}"
                    raise DeadlinePassed(f"{self.title}: {passed}", cure=cure)
                sleep(interval, deadline.clock)
                found = self.probe(context)


class Phase(Step[C]):
    """Several steps in sequence, recorded and shown as one."""

    def __init__(
        self, name: str, title: str, *parts: Step[C], after: tuple[str, ...] | None = None
    ) -> None:
        self.name, self.title, self.after = name, title, after
        self._parts = parts

    def probe(self, context: C) -> Probe:
        found = (part.probe(context) for part in self._parts)
        return next((probe for probe in found if probe.need is not Need.DONE), DONE)

    def apply(self, context: C, deadline: Deadline) -> None:
        """Apply the parts that are needed, each with its own timeout."""
        for part in self._parts:
            if possible(part, context).need is Need.NEEDED:
                part.apply(context, Deadline(part.timeout, deadline.clock))
                confirm_done(part, context)

    def undo(self, context: C, deadline: Deadline) -> None:
        for part in reversed(self._parts):
            part.undo(context, Deadline(part.timeout, deadline.clock))


def possible(step: Step[C], context: C) -> Probe:
    """Probe a step. Raises `Permanent` when it is impossible."""
    probe = step.probe(context)
    if probe.need is Need.IMPOSSIBLE:
        raise Permanent(f"{step.title}: {probe.reason}")
    return probe


def confirm_done(step: Step[C], context: C) -> None:
    """Probe after applying. Raises `Temporary` when the step is still needed."""
    probe = possible(step, context)
    if probe.need is Need.NEEDED:
        raise Temporary(f"{step.title}: applied, but still needed: {probe.reason}")


def records_of(steps: Iterable[Step[Any]]) -> tuple[StepRecord, ...]:
    """Create the initial, pending records for `steps`."""
    return tuple(StepRecord(name=s.name, title=s.title, final=s.final) for s in steps)


@dataclass(kw_only=True)
class LeaderContext:
    """The clients available to the leader. `networks` has one Consul client per network.

    Use `clock` for every wait: its sleep raises `LockLost` when leadership is lost.
    """

    networks: Mapping[NetworkName, Consul]
    nomad: Nomad
    leader: Leader
    clock: Clock
    look: Callable[[Mapping[NetworkName, Consul], Nomad], ClusterView] = sense

    @property
    def consul(self) -> Consul:
        """The Consul client of the mgmt network, which has the catalog, KV and tokens."""
        return self.networks[NetworkName.MGMT]

    @property
    def records(self) -> ClusterRecords:
        """Read and write access to the cluster's stored description."""
        return ClusterRecords(self.consul, self.leader.commit)

    @property
    def operators(self) -> dict[str, Operator]:
        """The operator API of each quorum: Consul on every network, and Nomad."""
        consul = {f"Consul {net.value}": one.operator for net, one in self.networks.items()}
        return {**consul, "Nomad": self.nomad.operator}

    def view(self) -> ClusterView:
        """Take a fresh snapshot of the cluster."""
        return self.look(self.networks, self.nomad)


@dataclass(kw_only=True)
class OperationContext(LeaderContext):
    """The context of one run of an operation.

    `operation` is the record at the start of the run. `say` publishes a progress message ("waiting
    for n4 to become a voter"). Sleeping on `clock` also raises `Conflict` if the operation is
    paused or aborted. `programs` returns this node's copies of the binaries to install on a bare
    host.
    """

    operation: Operation
    say: Callable[[str], None]
    programs: Callable[[], tuple[Binary, ...]] = field(default=tuple)

    @property
    def request(self) -> Request:
        """The request that created the operation."""
        made = self.operation
        return Request(made.kind, made.target, made.params, made.accepted)

    @property
    def target(self) -> str:
        """The node or service that the operation is about."""
        return self.operation.target

    def about(self, target: str, params: Mapping[str, Any] | None = None) -> OperationContext:
        """Return a copy with another target and params, to reuse a step of another kind."""
        changes = {"target": target, "params": self.operation.params if params is None else params}
        return replace(self, operation=self.operation.model_copy(update=changes))

    @property
    def tasks(self) -> Tasks:
        """The dispatcher for this operation's tasks on node agents."""
        epoch = self.leader.leadership().epoch
        return Tasks(self.consul, self.leader, self.operation.id, epoch, self.say)
