"""The overview: the cloud's health, and whether it would survive a host failure."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from bob.alerts import findings
from bob.durations import rounded
from bob.errors import Temporary
from bob.incidents.record import Failure
from bob.incidents.timeline import Timeline
from bob.projects.approvals import PENDING
from bob.storage import report
from bob.web.site import Approvals, Health, Records
from bob.web.views import failures, hosts, tasks
from bob.web.visit import AsAuditor, AsWall, Visit
from bob.whatif.facts import Healing
from bob.whatif.outlook import outlook
from bob.whatif.predict import count_vms
from computeha.model import Stage
from healthcheck.doctor.causes import ZONE

CAUSES, SYMPTOMS, TASKS, INCIDENTS = 20, 20, 6, 3


@dataclass(frozen=True)
class Cause:
    """A root cause, as in `bob doctor`.

    Without an alert or an incident, `since` is when this console first saw it.
    """

    level: str
    what: str
    cure: str
    since: float | None
    symptoms: list[str]


@dataclass(frozen=True)
class Figures:
    """The key figures; null means unknown.

    `spare_memory` (MiB) and `spare_storage` (bytes) are what remains after losing a host.
    """

    vms: int | None
    running: int | None
    spare_memory: int | None
    spare_storage: int | None
    oldest_backup: float | None
    without_backup: int | None
    hosts_to_update: int | None
    hosts_to_reboot: int


@dataclass(frozen=True)
class Overview:
    """The cloud's state at a glance.

    `level` is ok, warning, critical or unknown. `requests` counts the pending requests.
    """

    level: str
    headline: str
    detail: str
    causes: list[Cause]
    figures: Figures
    hosts: list[hosts.HostCard]
    incidents: list[Timeline]
    tasks: list[tasks.Task]
    requests: int


def _causes(health: Health, records: Records, lasting: list[Failure]) -> Iterator[Cause]:
    diagnosis = health.diagnosis
    alerted = {each["id"]: each["since"] for each in records.alerts.get("alerts", ())}
    since = {**health.since, **alerted}
    failed = {each.host: each.incident.since for each in lasting}
    roots = [
        n for n, e in enumerate(diagnosis.lines) if e.finding.bad and n not in diagnosis.causes
    ]
    effects = [
        n
        for n in roots
        if failed
        and diagnosis.lines[n].place not in failed
        and not diagnosis.lines[n].finding.subject.startswith(ZONE)
        and findings.is_side_effect(diagnosis.lines[n], failed)
        and findings.id_of(diagnosis.lines[n]) not in alerted
    ]
    roots = [n for n in roots if n not in effects] or roots
    roots.sort(key=lambda number: diagnosis.lines[number].place not in failed)
    for number in roots[:CAUSES]:
        line = diagnosis.lines[number]
        yield Cause(
            line.finding.level.word,
            findings.sentence(line),
            line.finding.cure,
            failed.get(line.place) or since.get(findings.id_of(line)),
            [findings.sentence(each) for each in diagnosis.following(number)[:SYMPTOMS]],
        )
    for failure in health.status.failures if not roots else ():
        yield Cause("warning", failure, "Retry or abort it under Tasks.", None, [])


def _fenced(healing: Healing | None, down: list[str]) -> Iterator[Cause]:
    """Yield a cause per fenced host that is up; the doctor only points to `bob ha status`."""
    for host, record in healing.ha.records.items() if healing else ():
        if record.stage is Stage.FENCED and host not in down:
            cure = f"See bob ha status. Once the cause is fixed: bob ha unfence {host}"
            yield Cause(
                "warning", f"{host} is fenced: {record.held or record.reason}", cure, record.at, []
            )


def _story(lasting: list[Failure]) -> str:
    vms = [vm for each in lasting for vm in each.incident.vms.values()]
    back, took = sum(bool(vm.host) for vm in vms), [e.evacuation or 0 for e in lasting]
    if not vms:
        return ""
    after = f" after {rounded(max(took))}" if back == len(vms) and max(took) else ""
    return f"{back} of {count_vms(len(vms))} {'is' if back == 1 else 'are'} running again{after}. "


def _figures(visit: Visit, cards: list[hosts.HostCard]) -> Figures:
    state = visit.state
    vms, offered, view, lost = state.vms.value, state.hosts.value, state.view.value, state.lost()
    backups, ordered = visit.read(state.backups), vms.ordered if vms else []
    newest = [(backups or {}).get(vm.id) for vm in ordered if vm.backed_up]
    oldest = min((pair[1] for pair in newest if pair), key=lambda each: each.id, default=None)
    checked = [each.updates for each in cards if each.updates is not None]
    return Figures(
        len(ordered) if vms else None,
        sum(vm.state == "running" and vm.host not in lost for vm in ordered) if vms else None,
        offered.spare_memory(vms, lost) if vms and offered and offered.capacities else None,
        report.spare(report.of_view(view)) if view else None,
        oldest.time if oldest else None,
        newest.count(None) if vms and backups is not None else None,
        sum(map(bool, checked)) if checked else None,
        sum(each.reboot for each in cards),
    )


def overview(visit: AsAuditor) -> Overview:
    """A health summary with its causes, the key figures, the hosts and the latest tasks."""
    state = visit.state
    for source in (state.healing, state.backups, state.tasks):
        source.get()
    cards, health = hosts.cards(visit), visit.need(state.health)
    healing, records = visit.read(state.healing), state.records.value or Records()
    lasting = [each for each in healing.failures if not each.ended] if healing else []
    try:
        facts = failures.facts_of(visit)
    except Temporary:
        facts = None
    down = [each.name for each in cards if each.state == "down"]
    causes = [*_fenced(healing, down), *_causes(health, records, lasting)]
    if not down:
        causes.sort(key=lambda each: each.level != "critical")
    level, headline = "ok", "Healthy"
    if state.health.gap():
        level, headline = "unknown", "The cloud's health is not known yet"
    elif down:
        level = "critical"
        headline = f"{down[0]} is down" if len(down) == 1 else f"{len(down)} hosts are down"
    elif causes:
        level, headline = causes[0].level, causes[0].what.rstrip(".")
    elif health.status.reasons:  # the doctor waits a while before it reports these
        level, headline = "warning", health.status.reasons[0]
    spare = health.status.spare
    certain = level == "ok" or (spare and spare.needed)
    detail = _story(lasting) + (outlook(spare, facts) if certain else "")
    return Overview(
        level,
        f"{headline}.",
        detail.strip(),
        causes,
        _figures(visit, cards),
        cards,
        failures.timelines(visit, lasting[-INCIDENTS:]),
        tasks.recent(visit, TASKS),
        sum(each.state == PENDING for each in (visit.read(state.approvals) or Approvals()).tickets),
    )


def wall(visit: AsWall) -> Overview:
    """The overview without tasks and timelines."""
    return replace(overview(visit), tasks=[], incidents=[], requests=0)
