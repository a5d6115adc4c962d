"""The leader's billing tasks: closing months, and charging budgets."""

from __future__ import annotations

from collections.abc import Iterator
from decimal import Decimal
from functools import cache, partial
from math import inf

from bob.clients.consul import Consul
from bob.keys import CLOSED_MONTHS, METERING_KEY
from bob.metering import budgets, closing, statement, usage
from bob.metering.budgets import Budget
from bob.monitoring import documents
from bob.monitoring.database import Database
from sidecars.runtime.influx import METERING

GRACE_SECONDS = 6 * 3600  # for late events, and for a store to catch up
CURSORS = "reconciled", "resources", "traffic"


def months(first: str, now: float) -> Iterator[str]:
    """Yield the months from `first` to the current one."""
    while first <= usage.month_of(now):
        yield first
        first = usage.month_of(usage.month(first, inf)[1])


def close_next(consul: Consul, database: Database, now: float) -> bool:
    """Close the oldest month that every part of the ledger has passed. False if none is due."""
    done = documents.read(consul, METERING_KEY)
    complete = min(now, *(done.get(each, 0) for each in CURSORS)) - GRACE_SECONDS
    if closed := consul.kv.keys(CLOSED_MONTHS):
        start = usage.month(closed[-1].removeprefix(CLOSED_MONTHS), inf)[1]
    else:
        oldest = database.rows("SELECT min(created) FROM allocation", database=METERING)
        start = oldest[0]["min"] if oldest else int(now)
    if usage.month(month := usage.month_of(start), inf)[1] > complete:
        return False
    closing.close(consul, month, statement.of_month(consul, lambda: database, month, now))
    return True


def charge(consul: Consul, database: Database, now: float) -> None:
    """Update what each project with a budget has spent."""

    @cache
    def costs(month: str) -> dict[str, Decimal]:
        if closed := closing.summary(consul, month):
            return closed.costs
        return statement.of_month(consul, lambda: database, month, now).costs()

    def charged(project: str, old: Budget | None) -> Budget | None:
        if old is None:
            return None
        spent = Decimal(sum(costs(each).get(project, 0) for each in months(old.since, now)))
        return old.model_copy(update={"spent": spent})

    for project, budget in budgets.read_all(consul).items():
        if charged(project, budget) != budget:
            budgets.change(consul, project, partial(charged, project))
