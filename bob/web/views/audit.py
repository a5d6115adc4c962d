"""The audit log."""

from __future__ import annotations

import threading
import time
from dataclasses import dataclass
from typing import Annotated

from fastapi import Query

from bob.actions import audit_search
from bob.actions.audit_search import Event
from bob.web.views.paging import Number, Paging, Search, cut
from bob.web.visit import AsManager, Visit

_READING = threading.Lock()
Time = Annotated[str, Query(max_length=40, description="Like 2d or 2026-03-01, in UTC.")]


@dataclass(frozen=True)
class Audit:
    """A page of events, newest first."""

    events: list[Event]
    paging: Paging


def events(visit: Visit, q: str, since: str, until: str) -> list[Event]:
    """Search the events of the projects that the user sees."""
    period = audit_search.parse_period(since, until, time.time())
    with _READING:  # one at a time: each may read the whole archive
        return audit_search.search(visit.state.site.consul, q, period, visit.user.sees)


def audit(
    visit: AsManager, q: Search = "", since: Time = "", until: Time = "", page: Number = 1
) -> Audit:
    """Actions and logins. Project and department admins see the actions in their projects."""
    audit_search.parse_period(since, until, time.time())
    key = visit.user, q, since, until, page
    source = visit.source("Audit log", key, lambda: cut(events(visit, q, since, until), page), 30)
    return Audit(*(visit.read(source) or cut([], page)))
