"""Failure predictions and past incidents."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Annotated

from fastapi import Query

from bob.daemon.vm_pauses import IO_ERROR, WATCHDOG
from bob.incidents.record import Failure
from bob.incidents.timeline import Timeline, timeline
from bob.web.site import Records, Tasks
from bob.web.views.paging import Number, Paging, cut
from bob.web.visit import AsAuditor, Visit
from bob.whatif.facts import Facts
from bob.whatif.predict import Prediction, predict
from computeha.model import ending
from computeha.restart.facts import Recovery

INCIDENTS = 10
PAUSED = {IO_ERROR: "paused by an I/O error", WATCHDOG: "the guest hung or panicked"}
Target = Annotated[
    str, Query(max_length=200, description="HOST, zone:ZONE, network:NETWORK or HOST/NETWORK.")
]


@dataclass(frozen=True)
class WhatIf:
    """A failure prediction and the selectable targets. `paging` applies to its VMs."""

    hosts: list[str]
    zones: list[str]
    networks: list[str]
    prediction: Prediction
    paging: Paging


@dataclass(frozen=True)
class CrashedVm:
    """A VM crash or pause. `seconds` is the downtime, or null if it stayed off; see `why`."""

    at: float
    name: str
    host: str
    seconds: float | None
    why: str
    cause: str = "QEMU crashed"


@dataclass(frozen=True)
class Incidents:
    """Host failures and VM crashes, newest first. Host failures are paged, ten at a time."""

    incidents: list[Timeline]
    paging: Paging
    crashes: list[CrashedVm]


def facts_of(visit: Visit) -> Facts:
    """Collect a prediction's inputs. Raises `Temporary` if the cluster state is unavailable."""
    state = visit.state
    for each in (state.healing, state.vms, state.hosts, state.reserved):
        each.get()
    known = Facts(visit.need(state.view), visit.need(state.healing))
    known = replace(known, reserved=visit.read(state.reserved) or known.reserved)
    vms, hosts = visit.read(state.vms), visit.read(state.hosts)
    if vms is None or hosts is None:
        return replace(known, unknown="Nova has not responded")
    return replace(known, vms=vms, hosts=hosts)


def what_if(visit: AsAuditor, target: Target = "", page: Number = 1) -> WhatIf:
    """A failure's predicted impact, as in `bob what-if`. Default: the host with the most VMs."""
    facts = facts_of(visit)
    view, found = facts.view, predict(facts, target or facts.busiest)
    vms, paging = cut(found.vms, page)
    return WhatIf(
        [each.name for each in view.cluster.nodes if each.name in view.specs],
        sorted({each.zone for each in view.specs.values()}),
        [each.value for each in view.cluster.network_names()],
        replace(found, vms=vms),
        paging,
    )


def timelines(visit: Visit, failures: Sequence[Failure]) -> list[Timeline]:
    """Build each failure's timeline from compute HA's history, the operations and VM names."""
    state = visit.state
    history = (visit.read(state.records) or Records()).ha_history
    operations, vms = (visit.read(state.tasks) or Tasks()).operations, state.vms.get()
    names = {ending(each.id): each.name for each in vms.ordered} if vms and failures else {}
    return [timeline(each, history, operations, names) for each in failures]


def incidents(visit: AsAuditor, page: Number = 1) -> Incidents:
    """What failed, the proof, what Bob did, and each VM's downtime."""
    found, paging = cut(visit.need(visit.state.healing).failures[::-1], page, INCIDENTS)
    records = visit.read(visit.state.records) or Records()
    crashes = [
        CrashedVm(
            each.at,
            each.name or each.vm,
            each.host,
            round(each.back - each.at, 1) if each.recovery is Recovery.RUNNING else None,
            each.why,
        )
        for each in records.crashes
    ]
    vms = visit.state.vms.get() if records.pauses else None
    names = {each.id: each.name for each in vms.ordered} if vms else {}
    crashes += (
        CrashedVm(
            each.at,
            names.get(each.vm, each.vm),
            host,
            round(each.back - each.at, 1),
            "",
            PAUSED.get(each.reason, each.reason),
        )
        for host, known in records.pauses.items()
        for each in known.pauses
    )
    crashes.sort(key=lambda each: -each.at)
    return Incidents(timelines(visit, found), paging, crashes)
