"""Computes resource hours and costs from the ledger. Pure."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime
from decimal import ROUND_HALF_UP, Decimal
from itertools import pairwise
from typing import Annotated, Any

from pydantic import BaseModel, ConfigDict, Field

from bob.errors import UsageError
from bob.metering.ledger import ALLOCATED, DELETED, Entry

IDLE_PERCENT = 2.0
HOURS = ("core_hours", "memory_gib_hours", "disk_gib_hours")
Price = Annotated[Decimal, Field(ge=0, lt=10**9)]


class Prices(BaseModel):
    """A price list."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    currency: Annotated[str, Field(max_length=16)] = ""
    core_hour: Price
    memory_gib_hour: Price
    disk_gib_hour: Price
    volume_gib_hour: Price = Decimal(0)
    snapshot_gib_hour: Price = Decimal(0)
    image_gib_hour: Price = Decimal(0)
    floating_ip_hour: Price = Decimal(0)
    traffic_gib: Price = Decimal(0)
    share_gib_hour: Price = Decimal(0)
    bucket_gib_hour: Price = Decimal(0)

    def cost(self, amounts: Sequence[Decimal]) -> Decimal:
        """Return the total cost of `amounts`, which are in the order of `HOURS`."""
        cores, memory, disk = amounts
        return cores * self.core_hour + memory * self.memory_gib_hour + disk * self.disk_gib_hour


PriceLists = Mapping[int, Prices]
"""Price lists by the Unix time from which they apply."""


def prices_at(lists: PriceLists, at: float) -> Prices | None:
    """Return the price list that applies at a time."""
    return lists[max(started)] if (started := [each for each in lists if each <= at]) else None


def priced(lists: PriceLists, begin: int, until: int) -> Iterator[tuple[Prices, int]]:
    """Yield each price list that applies between two times, with its seconds."""
    for start, end in pairwise([*sorted(lists), until]):
        if (seconds := min(end, until) - max(start, begin)) > 0:
            yield lists[start], seconds


def month_of(at: float) -> str:
    """Return the month of a Unix time, like 2026-03."""
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m}"


def month(text: str | None, now: float) -> tuple[int, int]:
    """Return the UTC start and end of a month (default: the current one), capped at `now`."""
    text = text or month_of(now)
    if not (found := re.fullmatch(r"(2[0-9]{3})-(0[1-9]|1[0-2])", text)):
        raise UsageError(f"--month {text!r} is not a month", cure="Write it like 2026-03.")
    year, number = int(found[1]), int(found[2])
    start = datetime(year, number, 1, tzinfo=UTC).timestamp()
    if start > now:
        raise UsageError(f"--month {text} is in the future", cure="Leave it out for this month.")
    end = datetime(year + number // 12, number % 12 + 1, 1, tzinfo=UTC).timestamp()
    return int(start), int(min(end, now))


def _spans(entries: Sequence[Entry], start: int, end: int) -> Iterator[tuple[Entry, int, int]]:
    """Yield each entry with its start and end in the period. The first starts at creation."""
    edges = [entries[0].created, *(each.at for each in entries[1:]), end]
    for entry, (begin, until) in zip(entries, pairwise(edges), strict=True):
        if entry.state == DELETED:
            return
        if max(begin, start) < min(until, end):
            yield entry, max(begin, start), min(until, end)


def _allocation(entry: Entry) -> tuple[Decimal, ...]:
    held = entry.state == ALLOCATED
    return Decimal(entry.cores * held), Decimal(entry.memory * held) / 1024, Decimal(entry.disk)


def rounded(amount: Decimal, places: int = 4) -> Decimal:
    """Round half up, as invoices do."""
    return amount.quantize(Decimal(10) ** -places, ROUND_HALF_UP)


def by_vm(
    entries: Iterable[Entry],
    period: tuple[int, int],
    projects: Mapping[str, str],
    cpu: Mapping[str, float],
    prices: Prices | PriceLists | None,
) -> list[dict[str, Any]]:
    """Return one row per VM that existed in the period, largest consumer first."""
    grouped, rows = defaultdict(list), []
    lists = {0: prices} if isinstance(prices, Prices) else prices or {}
    for entry in sorted(entries, key=lambda each: (each.at, each.state != ALLOCATED)):
        grouped[entry.vm].append(entry)
    for vm, its in grouped.items():
        if not (spans := list(_spans(its, *period))):
            continue
        amounts = [
            Decimal(sum(_allocation(entry)[n] * (b - a) for entry, a, b in spans)) / 3600
            for n in range(len(HOURS))
        ]
        last = its[-1]
        row = {
            "project": projects.get(last.project, last.project),
            "project_id": last.project,
            "name": last.name,
            "id": vm,
            "state": last.state,
            "hours": rounded(Decimal(sum(b - a for _, a, b in spans)) / 3600),
            **dict(zip(HOURS, map(rounded, amounts), strict=True)),
            "cpu_percent": round(cpu[vm], 1) if vm in cpu else None,
            "idle": last.state == ALLOCATED and cpu.get(vm, IDLE_PERCENT) < IDLE_PERCENT,
        }
        if latest := prices_at(lists, period[1] - 1):
            parts = (
                p.cost(_allocation(e)) * n for e, a, b in spans for p, n in priced(lists, a, b)
            )
            row["cost_per_hour"] = rounded(latest.cost(_allocation(spans[-1][0])))
            row["cost"] = rounded(Decimal(sum(parts)) / 3600, 2)
        rows.append(row)
    return _ranked(rows)


def by_project(vms: Iterable[Mapping[str, Any]]) -> list[dict[str, Any]]:
    """Total the VM rows by project. Summing the rounded values makes a bill add up exactly."""
    sums: dict[str, dict[str, Any]] = {}
    for vm in vms:
        empty = {"project": vm["project"], "project_id": vm["project_id"], "vms": 0}
        row = sums.setdefault(vm["project_id"], empty)
        row["vms"] += 1
        row |= {key: row.get(key, 0) + vm[key] for key in (*HOURS, "cost") if key in vm}
    return _ranked(sums.values())


def _ranked(rows: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    return sorted(rows, key=lambda row: (-row.get("cost", 0), -row["core_hours"]))
