"""The steps of an operation: what they promise, and what they may use. `engine` runs them.

A step can tell whether it is needed, and it can be applied twice.

Steps get clients with the robot's rights, and guarded writes. Nothing of these may be used by an
agent that does not lead: every request that changes something is preceded by a look at our
leadership, and every write to the KV is checked against the lock.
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
    """The answer of a probe; `reason` completes "needed because …" for people."""

    need: Need
    reason: str = ""


DONE = Probe(Need.DONE)


def needed(reason: str) -> Probe:
    """The step has to be applied."""
    return Probe(Need.NEEDED, reason)


def impossible(reason: str) -> Probe:
    """The step cannot be applied, now or later, without somebody changing something."""
    return Probe(Need.IMPOSSIBLE, reason)


class Step(ABC, Generic[C]):
    """One piece of an operation, over a context `C`.

    `probe` looks at the world and changes nothing. `apply` makes the probe say done; it may be
    interrupted anywhere and is then simply applied again, so every effect in it is safe to repeat.
    `undo` takes back what `apply` did, as far as that is possible, wherever it was interrupted.

    `timeout` is in seconds; where the operator chooses it, a step sets its own when it is made.
    With `request_left_traces` that is also done when `apply` was never begun: whoever recorded the
    operation had prepared something for it.

    `final` marks the point of no return: once it has begun, the operation goes on to its end.

    `after` names the earlier steps that this one waits for; None: the one before it. Steps that do
    not wait for each other run in parallel.
    """

    name: str
    title: str
    after: tuple[str, ...] | None = None
    timeout: float = 120.0
    attempts: ClassVar[int] = 3
    final: ClassVar[bool] = False
    request_left_traces: ClassVar[bool] = False

    @abstractmethod
    def probe(self, context: C) -> Probe:
        """Say whether the step is done, needed or impossible."""

    @abstractmethod
    def apply(self, context: C, deadline: Deadline) -> None:
        """Do it. Raises `Temporary` when another attempt may help, else any other `BobError`."""

    def undo(self, context: C, deadline: Deadline) -> None:
        """Take it back, for an operation that is aborted. Safe to repeat."""

    def wait_until_done(
        self, context: C, deadline: Deadline, *, cure: str = "", interval: float = 0.1
    ) -> None:
        """Probe until nothing is needed. Raises `DeadlinePassed` that says what was missing."""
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
        """Each part has its own timeout."""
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
    """The records of steps that have not begun."""
    return tuple(StepRecord(name=s.name, title=s.title, final=s.final) for s in steps)


@dataclass(kw_only=True)
class LeaderContext:
    """What a leader may use. `networks` has a Consul client of each network.

    `clock` is for every wait: its sleep raises `LockLost` when another agent leads.
    """

    networks: Mapping[NetworkName, Consul]
    nomad: Nomad
    leader: Leader
    clock: Clock
    look: Callable[[Mapping[NetworkName, Consul], Nomad], ClusterView] = sense

    @property
    def consul(self) -> Consul:
        """Consul of the mgmt network: catalog, KV, tokens."""
        return self.networks[NetworkName.MGMT]

    @property
    def records(self) -> ClusterRecords:
        """The cluster's own description, to read and to write."""
        return ClusterRecords(self.consul, self.leader.commit)

    @property
    def operators(self) -> dict[str, Operator]:
        """Whoever answers for each quorum: Consul of every network, and Nomad."""
        consul = {f"Consul {net.value}": one.operator for net, one in self.networks.items()}
        return {**consul, "Nomad": self.nomad.operator}

    def view(self) -> ClusterView:
        """The cluster as it is now."""
        return self.look(self.networks, self.nomad)


@dataclass(kw_only=True)
class OperationContext(LeaderContext):
    """One run of one operation.

    `operation` is the record as it was when the run began. `say` publishes one sentence ("waiting
    for n4 to become a voter"). The sleep of `clock` also raises `Conflict` when the operation was
    paused or aborted. `programs` gives what a bare host gets, found on this node.
    """

    operation: Operation
    say: Callable[[str], None]
    programs: Callable[[], tuple[Binary, ...]] = field(default=tuple)

    @property
    def request(self) -> Request:
        """What was asked for."""
        made = self.operation
        return Request(made.kind, made.target, made.params, made.accepted)

    @property
    def target(self) -> str:
        """The node or service that the operation is about."""
        return self.operation.target

    def about(self, target: str, params: Mapping[str, Any] | None = None) -> OperationContext:
        """The same run, for a step of another kind of operation: that reads its own request."""
        changes = {"target": target, "params": self.operation.params if params is None else params}
        return replace(self, operation=self.operation.model_copy(update=changes))

    @property
    def tasks(self) -> Tasks:
        """Work for the agents of nodes."""
        epoch = self.leader.leadership().epoch
        return Tasks(self.consul, self.leader, self.operation.id, epoch, self.say)
