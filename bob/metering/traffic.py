"""Copies the bytes that each VM has sent from its metrics, which expire, into the ledger."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from itertools import pairwise
from typing import Any

from bob.metering import usage
from bob.metering.usage import PriceLists
from bob.monitoring.database import Database
from bob.monitoring.store.decide import LATE_SECONDS
from healthcheck.metrics.part import SECONDS as SAMPLE_SECONDS
from sidecars.runtime.influx import METERING, NANOSECONDS, RAW, line

HOUR, HOURS_AT_ONCE = 3600, 24


def advance(database: Database, done: int | None, now: float) -> int:
    """Record the complete hours after `done`, and return the end of the last one. Idempotent."""
    last = int(now - LATE_SECONDS) // HOUR * HOUR
    start = done or last
    end = max(start, min(last, start + HOURS_AT_ONCE * HOUR))
    for hour in range(start, end, HOUR):
        found = database.rows(
            f"SELECT sum(tx_bytes_per_s) FROM {RAW}.vm "
            f"WHERE time >= {hour}s AND time < {hour + HOUR}s GROUP BY vm"
        )
        sent = {row["vm"]: round(row["sum"] * SAMPLE_SECONDS) for row in found if row["sum"]}
        points = (
            line("traffic", {"vm": vm}, {"sent": n}, hour * NANOSECONDS) for vm, n in sent.items()
        )
        database.write(points, METERING)
    return end


def recent(database: Database, now: float) -> Iterator[str]:
    """Yield the points of this month and the last, in line protocol."""
    first, _ = usage.month(None, usage.month(None, now)[0] - 1)
    for start in range(first, int(now), step := HOURS_AT_ONCE * HOUR):
        query = f"SELECT * FROM traffic WHERE time >= {start}s AND time < {start + step}s"
        for row in database.rows(query, database=METERING):
            yield line("traffic", {"vm": row["vm"]}, {"sent": row["sent"]}, row["time"])


def rows(
    database: Database, vms: Iterable[Mapping[str, Any]], period: tuple[int, int], lists: PriceLists
) -> Iterator[dict[str, Any]]:
    """Yield a row for each of these VMs that has sent data in the period."""
    amounts, costs = defaultdict[str, Decimal](Decimal), defaultdict[str, Decimal](Decimal)
    changes = sorted(each for each in lists if period[0] < each < period[1])
    for start, end in pairwise([period[0], *changes, period[1]]):
        query = (
            f"SELECT sum(sent) FROM traffic WHERE time >= {start}s AND time < {end}s GROUP BY vm"
        )
        prices = usage.prices_at(lists, start)
        for row in database.rows(query, database=METERING):
            amounts[row["vm"]] += (gibibytes := Decimal(row["sum"]) / 2**30)
            costs[row["vm"]] += gibibytes * prices.traffic_gib if prices else 0
    for vm in (each for each in vms if each["id"] in amounts):
        yield {
            "project_id": vm["project_id"],
            "kind": "traffic",
            "name": vm["name"],
            "id": vm["id"],
            "amount": usage.rounded(amounts[vm["id"]]),
            "unit": "GiB",
            "cost": usage.rounded(costs[vm["id"]], 2),
        }
