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

    def cost(self, amounts: Sequence[Decimal]) -> Decimal:
        """Return the total cost of `amounts`, which are in the order of `HOURS`."""
        cores, memory, disk = amounts
        return cores * self.core_hour + memory * self.memory_gib_hour + disk * self.disk_gib_hour


def month(text: str | None, now: float) -> tuple[int, int]:
    """Return the UTC start and end of a month (default: the current one), capped at `now`."""
    text = text or f"{datetime.fromtimestamp(now, UTC):%Y-%m}"
    if not (found := re.fullmatch(r"(2[0-9]{3})-(0[1-9]|1[0-2])", text)):
        raise UsageError(f"--month {text!r} is not a month", cure="Write it like 2026-03.")
    year, number = int(found[1]), int(found[2])
    start = datetime(year, number, 1, tzinfo=UTC).timestamp()
    if start > now:
        raise UsageError(f"--month {text} is in the future", cure="Leave it out for this month.")
    end = datetime(year + number // 12, number % 12 + 1, 1, tzinfo=UTC).timestamp()
    return int(start), int(min(end, now))


def _spans(entries: Sequence[Entry], start: int, end: int) -> Iterator[tuple[Entry, int]]:
    """Yield each entry with its seconds in the period. The first starts at the VM's creation."""
    edges = [entries[0].created, *(each.at for each in entries[1:]), end]
    for entry, (begin, until) in zip(entries, pairwise(edges), strict=True):
        if entry.state == DELETED:
            return
        if (seconds := min(until, end) - max(begin, start)) > 0:
            yield entry, seconds


def _allocation(entry: Entry) -> tuple[Decimal, ...]:
    held = entry.state == ALLOCATED
    return Decimal(entry.cores * held), Decimal(entry.memory * held) / 1024, Decimal(entry.disk)


def _round(amount: Decimal, places: int = 4) -> Decimal:
    return amount.quantize(Decimal(10) ** -places, ROUND_HALF_UP)


def by_vm(
    entries: Iterable[Entry],
    period: tuple[int, int],
    projects: Mapping[str, str],
    cpu: Mapping[str, float],
    prices: Prices | None,
) -> list[dict[str, Any]]:
    """Return one row per VM that existed in the period, largest consumer first."""
    grouped, rows = defaultdict(list), []
    for entry in sorted(entries, key=lambda each: (each.at, each.state != ALLOCATED)):
        grouped[entry.vm].append(entry)
    for vm, its in grouped.items():
        if not (spans := list(_spans(its, *period))):
            continue
        amounts = [
            Decimal(sum(_allocation(entry)[n] * seconds for entry, seconds in spans)) / 3600
            for n in range(len(HOURS))
        ]
        last = its[-1]
        row = {
            "project": projects.get(last.project, last.project),
            "project_id": last.project,
            "name": last.name,
            "id": vm,
            "state": last.state,
            "hours": _round(Decimal(sum(seconds for _, seconds in spans)) / 3600),
            **dict(zip(HOURS, map(_round, amounts), strict=True)),
            "cpu_percent": round(cpu[vm], 1) if vm in cpu else None,
            "idle": last.state == ALLOCATED and cpu.get(vm, IDLE_PERCENT) < IDLE_PERCENT,
        }
        if prices:
            row["cost_per_hour"] = _round(prices.cost(_allocation(spans[-1][0])))
            row["cost"] = _round(prices.cost(amounts), 2)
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
