"""Storage, services and alerts."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from bob.alerts.model import Message
from bob.services.catalogue import own_catalogue
from bob.services.specs import parse_spec
from bob.storage import report
from bob.web.visit import AsAuditor


@dataclass(frozen=True)
class Storage:
    """Ceph's state. `spare` is how many more bytes fit after losing the largest host."""

    report: report.Report
    spare: int | None


@dataclass(frozen=True)
class ServiceRow:
    """A service. `managed` means that Bob deployed it, so it can be scaled and restarted."""

    name: str
    title: str
    desired: int
    healthy: int
    hosts: list[str]
    managed: bool
    bounds: tuple[int, int] | None = None


@dataclass(frozen=True)
class Alerts:
    """The alerts (`now`, as in `bob alert ls -o json`) and recent `messages`, newest first."""

    now: dict[str, Any]
    messages: list[Message]


def storage(visit: AsAuditor) -> Storage | None:
    """Ceph's health and capacity; null without Ceph."""
    found = report.of_view(visit.need(visit.state.view))
    return Storage(found, report.spare(found)) if found.at else None


def services(visit: AsAuditor) -> list[ServiceRow]:
    """The services and their instance counts, as in `bob status`."""
    view, status = visit.read(visit.state.view), visit.need(visit.state.health).status
    catalogue = own_catalogue().extended(view.catalogue if view else {})
    names = {node.id: name for name, node in view.nodes.items() if view.alive(name)} if view else {}
    found = []
    for each in status.services:
        job = view.jobs.get(each.name) if view else None
        running = (a.node_id for a in (job.allocations if job else ()) if a.running)
        title = catalogue.service(each.name).title if each.name in catalogue.names() else ""
        hosts = sorted({names[ident] for ident in running if ident in names})
        managed = bool(view and each.name in view.services)
        bounds = parse_spec(view.services[each.name]).bounds if view and managed else None
        found.append(
            ServiceRow(each.name, title, each.desired, each.healthy, hosts, managed, bounds)
        )
    return found


def alerts(visit: AsAuditor) -> Alerts:
    """Active alerts, silences, rules, targets and the latest messages."""
    records = visit.need(visit.state.records)
    return Alerts(dict(records.alerts), [*reversed(records.messages)])
