"""A month's bill."""

from __future__ import annotations

import threading
import time
from dataclasses import dataclass
from typing import Annotated, Any

from fastapi import Query

from bob.metering import prices, statement
from bob.metering import usage as sums
from bob.metering.bill import Bill, By
from bob.web.views.paging import Number, Paging, cut
from bob.web.visit import AsPerson, Visit

_READING = threading.Lock()
Month = Annotated[str, Query(max_length=7, description="Like 2026-03, in UTC. Default: this one.")]
Rows = list[dict[str, Any]]


@dataclass(frozen=True)
class Usage:
    """A month's usage. The rows are as in `bob usage -o json`, with decimals as strings.

    `prices` applied at its end, and `price_lists` are all by their first days. `paging` is that of
    the VMs, and `others` has the same page of the other resources.
    """

    month: str
    prices: sums.Prices | None
    projects: Rows
    vms: Rows
    paging: Paging
    others: Rows
    other_paging: Paging
    departments: Rows
    kinds: Rows
    price_lists: dict[str, sums.Prices]
    closed: bool
    stale: bool


def of_month(visit: Visit, month: str, *, required: bool = False) -> Bill:
    """Return the user's part of a bill. Unless `required`, it is empty while it is unknown."""
    state, user, (start, _) = visit.state, visit.user, sums.month(month, time.time())

    def read() -> Bill:
        with _READING:  # one at a time: each reads the whole ledger
            return statement.of_month(state.site.consul, state.database, month, time.time())

    key = start, *visit.need(state.billing).prices.items()
    source = visit.source("Usage", key, read, 300, after_tasks=False)
    whole = source.require() if required else visit.read(source) or Bill([], [])
    own = {
        each.department
        for each in (state.projects.value or {}).values()
        if each.id in user.projects
    }
    return whole.only(lambda row: user.sees(row["project_id"]) or row["department"] in own)


def usage(visit: AsPerson, month: Month = "", page: Number = 1) -> Usage:
    """The monthly bill of the projects that the user sees."""
    bill, known = of_month(visit, month), visit.need(visit.state.billing)
    start, end = sums.month(month, time.time())
    return Usage(
        sums.month_of(start),
        sums.prices_at(known.prices, end - 1),
        bill.rows(By.PROJECT),
        *cut(bill.vms, page),
        *cut([each for each in bill.rows(By.RESOURCE) if each["kind"] != By.VM], page),
        bill.rows(By.DEPARTMENT),
        bill.rows(By.KIND),
        {prices.day_of(at): each for at, each in known.prices.items()},
        bill.closed,
        bool(bill.vms) and not bill.closed and statement.is_stale(known.reconciled, end),
    )
