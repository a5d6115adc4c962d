"""The ledger of volumes, shares, buckets, snapshots, images and floating IPs, kept by polling."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import asdict, dataclass, fields, replace
from decimal import Decimal
from functools import partial
from typing import Any
from urllib.parse import quote

from bob.clients.openstack import IMAGE, NETWORK, VOLUME, Client, Json, Query, pages
from bob.metering import usage
from bob.metering.ledger import unix
from bob.metering.usage import PriceLists
from bob.monitoring.database import Database
from bob.project_services.s3.accounts import Account
from bob.storage.tiers import SHARE
from sidecars.runtime.influx import METERING, NANOSECONDS, line

GIB = 2**30
PRICES = {
    "volume": "volume_gib_hour",
    "snapshot": "snapshot_gib_hour",
    "share": "share_gib_hour",
    "bucket": "bucket_gib_hour",
    "image": "image_gib_hour",
    "floating_ip": "floating_ip_hour",
}
OWNERS = {
    "volume": "os-vol-tenant-attr:tenant_id",
    "snapshot": "os-extended-snapshot-attributes:project_id",
}


@dataclass(frozen=True, slots=True)
class Holding:
    """A resource's size in bytes from `at` on: 1 for a floating IP, and 0 once it is deleted."""

    resource: str
    at: int
    kind: str
    name: str
    project: str
    size: int

    def line(self) -> str:
        """Encode the entry in line protocol."""
        values = asdict(self)
        return line("holding", {"resource": values.pop("resource")}, values, self.at * NANOSECONDS)


def sense(api: Client) -> dict[str, Holding]:
    """List all resources, each dated by its creation. A failed read raises."""

    def get(service: str, path: str, query: Query) -> Json:
        return api.ask(service, "GET", path, query=query)

    def listed(service: str, path: str, **query: str | int) -> Iterator[Json]:
        for page in pages(partial(get, service, path), path.split("/")[1], query | {"limit": 500}):
            yield from page.items

    def add(item: Json, kind: str, name: str | None, project: str | None, size: int) -> None:
        if size and project:
            found[item["id"]] = Holding(
                item["id"], unix(item["created_at"]), kind, name or "", project, size
            )

    found: dict[str, Holding] = {}
    for kind, owner in OWNERS.items() if VOLUME in api.service_types() else ():
        for each in listed(VOLUME, f"/{kind}s/detail", all_tenants=1):
            if each["status"] not in ("creating", "error"):
                its = "share" if each.get("volume_type") == SHARE else kind
                add(each, its, each["name"], each[owner], each["size"] * GIB)
    for hidden in ("false", "true"):
        for each in listed(IMAGE, "/images", visibility="all", os_hidden=hidden):
            kind = "snapshot" if "instance_uuid" in each else "image"
            add(each, kind, each["name"], each["owner"], each["size"])
    for each in listed(NETWORK, "/floatingips"):
        add(each, "floating_ip", each["floating_ip_address"], each["project_id"], 1)
    return found


def of_buckets(accounts: Mapping[str, Account], now: int) -> dict[str, Holding]:
    """Convert the buckets. Sizes keep two digits, so that few polls add an entry. Pure."""
    return {
        f"{project}/{e.name}": Holding(
            f"{project}/{e.name}", now, "bucket", e.name, project, int(float(f"{e.size:.2g}"))
        )
        for project, account in accounts.items()
        for e in (replace(each, name=quote(each.name, safe="")) for each in account.buckets)
        if e.size
    }


def changes(
    known: Mapping[str, Holding], seen: Mapping[str, Holding], before: int, now: int
) -> Iterator[Holding]:
    """Yield the entries that update the ledger's newest ones. Pure.

    A resource that is gone ends at the previous poll, `before`, so an outage overcharges nobody.
    """
    for ident, new in seen.items():
        if (old := known.get(ident)) is None:
            yield new
        elif replace(new, at=old.at) != old:
            yield replace(new, at=max(now, old.at + 1))
    for ident, old in known.items():
        if old.size and ident not in seen:
            yield replace(old, size=0, at=max(before, old.at + 1))


def histories(database: Database) -> Iterator[list[Holding]]:
    """Yield each resource's entries, in order."""
    for start in (*"0123456789abcdef", "[^0-9a-f]"):
        grouped, query = defaultdict(list), f"SELECT * FROM holding WHERE resource =~ /^{start}/"
        for row in database.rows(query, database=METERING):
            grouped[row["resource"]].append(
                Holding(**{e.name: row[e.name] for e in fields(Holding)})
            )
        yield from grouped.values()


def rows(
    found: Iterable[list[Holding]], period: tuple[int, int], lists: PriceLists
) -> Iterator[dict[str, Any]]:
    """Yield a row for each resource and each project that owned it in the period. Pure."""
    for entries in found:
        last, ends = entries[-1], [*(each.at for each in entries[1:]), period[1]]
        unit, divisor = ("hours", 3600) if last.kind == "floating_ip" else ("GiB hours", 3600 * GIB)
        amounts, costs = defaultdict[str, int](int), defaultdict[str, Decimal](Decimal)
        for entry, until in zip(entries, ends, strict=True):
            if entry.size and (begin := max(entry.at, period[0])) < (end := min(until, period[1])):
                amounts[entry.project] += entry.size * (end - begin)
                for prices, seconds in usage.priced(lists, begin, end):
                    costs[entry.project] += (
                        getattr(prices, PRICES[entry.kind]) * entry.size * seconds
                    )
        for project, amount in amounts.items():
            yield {
                "project_id": project,
                "kind": last.kind,
                "name": last.name,
                "id": last.resource,
                "amount": usage.rounded(Decimal(amount) / divisor),
                "unit": unit,
                "cost": usage.rounded(costs[project] / divisor, 2),
            }
