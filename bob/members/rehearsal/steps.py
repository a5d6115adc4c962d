"""The steps of `rehearse`: take the host down, observe the cluster, bring the host back.

Any leader can resume them, because the host that goes down may be the leader.
"""

from __future__ import annotations

import datetime
from abc import abstractmethod

from ulid import ULID

from bob.errors import DeadlinePassed, Permanent
from bob.members.rehearsal import power
from bob.operations.record import StepState
from bob.operations.step import DONE, OperationContext, Probe, Step, needed
from bob.operations.tasks import TaskState
from bob.services.tls.endpoint import shared_address
from bob.state.view import ClusterView
from bob.waiting import Deadline, sleep

OUT, WITHOUT, BACK = "out", "without", "back"
BOOT_SECONDS = 900.0  # large servers test their memory for minutes
LOOK_SECONDS = 1.0
TASK_SECONDS = 60.0
LATE_SECONDS = 180.0


class TakeOut(Step[OperationContext]):
    """Take the host down abruptly, as in a power loss.

    Once the command is sent, the host counts as down whatever the outcome.
    """

    name = OUT

    def __init__(self) -> None:
        self._told = False

    def probe(self, context: OperationContext) -> Probe:
        if self._told or context.operation.step(OUT).state is StepState.DONE:
            return DONE  # the host may already be back
        return DONE if self.is_out(context) else needed("it is running")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        _refuse_late(context)
        self.take_out(context)
        self._told = True

    @abstractmethod
    def is_out(self, context: OperationContext) -> bool:
        """Return whether a previous leader has already taken the host down."""

    @abstractmethod
    def take_out(self, context: OperationContext) -> None:
        """Take the host down."""


class SwitchOff(TakeOut):
    """Cut the host's power through its BMC, which stops everything on it at once."""

    title = "Power the host off through its BMC"
    request_left_traces = True  # the stored BMC credentials

    def is_out(self, context: OperationContext) -> bool:
        return power.power(context) == power.OFF

    def take_out(self, context: OperationContext) -> None:
        power.switch_off(context)

    def undo(self, context: OperationContext, deadline: Deadline) -> None:
        """Power the host on, after which it rejoins by itself, and delete the credentials."""
        _switch_on(context)
        _forget_login(context)


class KillAgents(TakeOut):
    """Kill the agents and services of a host with no usable BMC. They restart automatically."""

    title = "Kill its agents and services for the length of the outage"

    def __init__(self, seconds: float) -> None:
        super().__init__()
        self._seconds = seconds

    def is_out(self, context: OperationContext) -> bool:
        task = context.tasks.of_step(OUT).get(context.target)
        return task is not None and task.state is TaskState.DONE

    def take_out(self, context: OperationContext) -> None:
        shared = shared_address(context.consul)
        args = {"lasts": self._seconds, "addresses": [shared] if shared else []}
        limit = Deadline(TASK_SECONDS, context.clock)
        context.tasks.run(context.target, OUT, "blackout", limit, args)


class Without(Step[OperationContext]):
    """Keep the host down, so that the cluster can recover and observers can measure it."""

    name = WITHOUT
    title = "Observe the cluster without the host"

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self.timeout = seconds + TASK_SECONDS
        self._over = False

    def probe(self, context: OperationContext) -> Probe:
        if self._over or context.operation.step(WITHOUT).state is StepState.DONE:
            return DONE
        return needed(f"it stays down for {self._seconds:.0f} s")

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        """Wait out the outage, counted from when the host went down even if the leader changed."""
        began = context.operation.step(OUT).started
        passed = (datetime.datetime.now(datetime.UTC) - began).total_seconds() if began else 0.0
        limit = Deadline(min(max(self._seconds - passed, 0.0), self._seconds), context.clock)
        while not limit.passed():
            context.say(f"{context.target} is down for another {limit.left():.0f} s")
            sleep(min(LOOK_SECONDS * 5, limit.left()), context.clock)
        self._over = True


class Return(Step[OperationContext]):
    """Bring the host back. Retries for a long time, because nothing else will power it on."""

    name = BACK
    title = "Bring the host back, and wait until it is healthy"
    timeout = BOOT_SECONDS
    attempts = 30

    def probe(self, context: OperationContext) -> Probe:
        lack = missing(context.view(), context.target)
        if not lack and _has_login(context):
            lack = "its BMC credentials are still stored"
        return needed(lack) if lack else DONE

    def apply(self, context: OperationContext, deadline: Deadline) -> None:
        _switch_on(context)
        while lack := missing(context.view(), context.target):
            context.say(f"{lack} yet")
            if deadline.passed():
                raise DeadlinePassed(
                    f"{context.target} is powered on, but {lack} after {deadline.seconds:.0f} s",
                    cure="Check its console, then: bob op retry",
                )
            sleep(LOOK_SECONDS, context.clock)
        _forget_login(context)


def _refuse_late(context: OperationContext) -> None:
    """Refuse to start a rehearsal that has waited too long for a leader and may be unattended."""
    operation = context.operation
    asked = ULID.from_str(operation.id).datetime
    late = (datetime.datetime.now(datetime.UTC) - asked).total_seconds() > LATE_SECONDS
    if late and operation.step(OUT).started is None:
        raise Permanent(
            f"{operation.target} was due to fail at {asked:%H:%M:%S} UTC, and the rehearsal may be "
            "unattended now",
            cure=f"Cancel it: bob op abort {operation.id}",
        )


def missing(view: ClusterView, node: str) -> str:
    """Return why a host is not fully in service, or "" if it is. Pure."""
    for network in view.cluster.network_names():
        if not view.alive(node, network):
            return f"{node} is not alive on {network.value}"
    if not (node in view.nodes and view.nodes[node].ready):
        return f"{node} is not ready in Nomad"
    if node in view.servers:
        for name, quorum in view.quorums.items():
            if not quorum.healthy(node):
                return f"{node} is not a healthy server of {name}"
    return ""


def _switch_on(context: OperationContext) -> None:
    """Power the host on if BMC credentials are stored.

    Without them, the host either comes back by itself or was already on when they were deleted.
    """
    if _has_login(context):
        power.switch_on(context)


def _has_login(context: OperationContext) -> bool:
    key = power.login_key(context)
    return bool(key) and context.consul.kv.get(key) is not None


def _forget_login(context: OperationContext) -> None:
    if key := power.login_key(context):
        context.records.put(key, None)
