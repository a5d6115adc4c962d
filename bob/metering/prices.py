"""Dated price lists. None can start in a month that has ended."""

from __future__ import annotations

from datetime import UTC, date, datetime
from itertools import pairwise
from math import inf
from typing import Any

from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import BUDGETS_KEY, PRICE_LISTS_KEY, PRICES_KEY
from bob.metering import usage
from bob.metering.usage import PriceLists, Prices
from bob.monitoring import documents

DAY, MOST = 86400, 1000


def day_of(at: float) -> str:
    """Return the UTC date of a Unix time."""
    return datetime.fromtimestamp(at, UTC).date().isoformat()


def read_all(consul: Consul) -> dict[int, Prices]:
    """Return the price lists, oldest first. The undated one of an older Bob has always applied."""
    found = documents.read(consul, PRICE_LISTS_KEY)
    if not found and (undated := documents.read(consul, PRICES_KEY)):
        found = {"0": undated}
    return {int(start): Prices(**found[start]) for start in sorted(found, key=int)}


def start_of(known: PriceLists, new: Prices, day: str, now: float) -> int:
    """Return when a new list starts. Raises `UsageError`. Pure.

    Without a `day`, the first list starts with this month, a new currency with the next month, and
    any other list today.
    """
    first, following = usage.month(usage.month_of(now), inf)
    if day:
        start = _parse(day)
    elif current := usage.prices_at(known, now):
        start = int(now) // DAY * DAY if current.currency == new.currency else following
    else:
        start = first
    if start < first:
        cure = f"Start on {day_of(first)} or later."
        raise UsageError(f"{day} is in a month that has ended, whose bills are final", cure=cure)
    lists = {**known, start: new}
    for before, after in pairwise(sorted(lists)):
        if lists[before].currency != lists[after].currency and not day_of(after).endswith("-01"):
            cure = "A month has one currency, so change it on a month's first day."
            raise UsageError(f"the currency would change on {day_of(after)}", cure=cure)
    if len(lists) > MOST:
        raise UsageError(f"the limit is {MOST} price lists")
    return start


def _parse(day: str) -> int:
    try:
        return (date.fromisoformat(day) - date(1970, 1, 1)).days * DAY
    except ValueError:
        raise UsageError(f"{day!r} is not a date", cure="Write it like 2026-03-01.") from None


def check(consul: Consul, new: Prices, day: str, now: float) -> int:
    """Return when a new list would start in this cloud. Raises `UsageError`."""
    budgets = documents.read(consul, BUDGETS_KEY).values()
    if any(each["currency"] != new.currency for each in budgets):
        cure = "Remove them first: bob budget rm PROJECT"
        raise UsageError("the budgets are in another currency", cure=cure)
    return start_of(read_all(consul), new, day, now)


def save(consul: Consul, new: Prices, start: int) -> None:
    """Store a list, in place of one that starts on the same day."""

    def change(known: dict[str, Any]) -> None:
        if not known and (undated := documents.read(consul, PRICES_KEY)):
            known["0"] = undated
        known[str(start)] = new.model_dump(mode="json")

    documents.edit(consul, PRICE_LISTS_KEY, change)
