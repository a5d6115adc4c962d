"""The summary that a tunnel's manager reads. Its token opens no other route."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

from fastapi import Depends, FastAPI, Request

from bob import version
from bob.actions.users import Role, User
from bob.errors import BobError
from bob.services.specs import parse_spec
from bob.state import versions
from bob.storage import report
from bob.tunnels import sharing
from bob.units import MIB
from bob.web.sessions import NotLoggedIn, Session
from bob.web.source import SLOW_SECONDS
from bob.web.views import bills, overview
from bob.web.views.vms import state_of
from bob.web.visit import API, Bearer, Cookie, Visit, allowing
from tunnel.clusters import TOKEN_PREFIX


@dataclass(frozen=True)
class SiteVm:
    """What a manager can search a VM by."""

    id: str
    name: str
    state: str
    address: str
    project: str
    host: str


@dataclass(frozen=True)
class SiteSummary:
    """A cluster at a glance; null means unknown. Sizes are bytes, and `cost` is this month's."""

    level: str
    headline: str
    alerts: list[str]
    versions: list[str]
    hosts: int
    hosts_down: int
    memory: int | None
    memory_used: int | None
    storage: int | None
    storage_used: int | None
    cost: float | None
    currency: str
    vms: list[SiteVm] | None


def _admit(request: Request, cookie: Cookie, bearer: Bearer) -> Visit:
    if not (bearer and bearer.credentials.startswith(TOKEN_PREFIX)):
        return allowing(Role.ADMIN, Role.AUDITOR)(request, cookie, bearer)
    state = request.app.state.sources
    if not (manager := sharing.holder(state.site.consul, bearer.credentials)):
        raise NotLoggedIn("this token is invalid or revoked", cure="Run: bob tunnel share")
    return Visit(state, Session.new(User(manager, Role.AUDITOR, auditor=True)), SLOW_SECONDS)


def _versions(visit: Visit) -> list[str]:
    catalog, view = visit.state.site.consul.catalog, visit.state.view.value
    running = visit.read(
        visit.source("Versions", (), lambda: versions.by_node(catalog.checks()), 60)
    )
    found = [f"Bob {each}" for each in sorted({*(running or {"": version.full()}).values()})]
    if view and "nova" in view.services:
        found.append(f"OpenStack {parse_spec(view.services['nova']).openstack.title()}")
    return found


def _cost(visit: Visit) -> tuple[float | None, str]:
    with suppress(BobError):
        if visit.need(visit.state.billing).prices:
            bill = bills.of_month(visit, "", required=True)
            return float(sum(bill.costs().values())), bill.currency
    return None, ""


def site(visit: Annotated[Visit, Depends(_admit)]) -> SiteSummary:
    """The cluster's health, alerts, capacity, versions, cost and VMs, for a tunnel's manager."""
    state = visit.state
    for source in (state.projects, state.billing):
        source.get()
    seen, projects, lost = overview.overview(visit), visit.read(state.projects), state.lost()
    names = {each.id: each.full_name for each in (projects or {}).values()}
    vms, offered, view, records = (
        state.vms.value,
        state.hosts.value,
        state.view.value,
        state.records.value,
    )
    ceph, alerts = (
        view and report.of_view(view),
        records.alerts.get("alerts", ()) if records else (),
    )
    return SiteSummary(
        seen.level,
        seen.headline,
        [each["title"] for each in alerts if each["state"] == "firing"],
        _versions(visit),
        len(seen.hosts),
        sum(each.state == "down" for each in seen.hosts),
        MIB * sum(each.memory for each in offered.capacities.values()) if offered else None,
        MIB * sum(each.memory for each in vms.ordered if each.host) if vms else None,
        ceph.size if ceph and ceph.size else None,
        ceph.used if ceph and ceph.size else None,
        *_cost(visit),
        [
            SiteVm(e.id, e.name, state_of(e, lost), e.address, names.get(e.project, ""), e.host)
            for e in vms.ordered
        ]
        if vms
        else None,
    )


def register(app: FastAPI) -> None:
    """Add the route to the app."""
    app.get(f"{API}/site", tags=["views"])(site)
