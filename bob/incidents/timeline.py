"""A failure as a sequence of events. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from ulid import ULID

from bob.alerts.decide import AFTER_FAILURE
from bob.durations import rounded
from bob.incidents.record import Failure
from bob.operations.record import ROBOT, Operation
from computeha.model import Record, Stage

EARLIER_SECONDS = 30.0  # a BMC may show the failure before gossip does
STAGES = {
    Stage.MIGRATING: "Live migration began: {0.reason}",
    Stage.FENCING: "Fencing began: {0.reason}",
    Stage.EVACUATING: "Evacuation began. Proof: {0.proof}",
    Stage.FENCED: "Evacuation ended",
    Stage.UNFENCING: "Unfencing began: {0.reason}",
}


@dataclass(frozen=True)
class Event:
    """An entry in a timeline. `at` is Unix time."""

    at: float
    text: str


@dataclass(frozen=True)
class Downtime:
    """A VM's downtime, from failure detection until QEMU ran on `host`; None if not observed."""

    name: str
    host: str
    seconds: float | None


@dataclass(frozen=True)
class Timeline:
    """The events and VM downtimes of one failure. `ended` is 0 while it is ongoing."""

    host: str
    since: float
    ended: float
    rehearsal: bool
    proof: str
    events: list[Event]
    vms: list[Downtime]


def timeline(
    failure: Failure,
    history: Iterable[Record],
    operations: Iterable[Operation],
    names: Mapping[str, str],
) -> Timeline:
    """Build a failure's timeline from compute HA's `history` and the robot's operations.

    `names` maps VM id suffixes to names.
    """
    host, incident = failure.host, failure.incident
    first, last = incident.since, failure.ended or float("inf")
    events = [
        Event(max(each.at, first), STAGES[each.stage].format(each))
        for each in history
        if each.node == host and each.stage in STAGES and first - EARLIER_SECONDS <= each.at <= last
    ]
    for each in operations:
        related = each.requested_by == ROBOT and each.kind in AFTER_FAILURE
        if related and first <= (at := ULID.from_str(each.id).timestamp) <= last:
            events.append(Event(at, f"The robot ran {each.kind} {each.target}: {each.state}"))
    if moved := [vm.back for vm in incident.vms.values() if vm.host]:
        events.append(Event(max(moved), f"{len(moved)} of {len(incident.vms)} VMs were running"))
    if failure.ended:
        events.append(Event(last, f"The incident ended after {rounded(last - first)}"))
    vms = [
        Downtime(
            vm.name or names.get(key, f"id ending in {key}"),
            vm.host,
            (0.0 if incident.live else round(vm.back - first, 1)) if vm.host else None,
        )
        for key, vm in incident.vms.items()
    ]
    events.sort(key=lambda each: each.at)
    return Timeline(
        host,
        first,
        failure.ended,
        failure.rehearsal,
        incident.proof,
        [Event(first, f"{host} failed: {failure.cause}"), *events],
        sorted(vms, key=lambda each: each.name),
    )
