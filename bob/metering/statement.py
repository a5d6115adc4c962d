"""The usage of a period, read from the stores."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.metering import closing, ledger, resources, traffic, usage
from bob.metering import prices as price_lists
from bob.metering.bill import Bill, By
from bob.monitoring.database import Database
from sidecars.runtime.influx import HOURLY, RAW

RECENT_SECONDS = 7200  # not downsampled yet
STALE_SECONDS = 1800


def find_project(wanted: str, names: Mapping[str, str], departments: Mapping[str, str]) -> str:
    """Return a project's id, given it, its name or DEPARTMENT/NAME. Raises `UsageError`. Pure."""
    full = {ident: f"{departments.get(ident) or 'default'}/{name}" for ident, name in names.items()}
    found = [ident for ident, name in names.items() if wanted in (ident, name, full[ident])]
    if not found:
        raise UsageError(f"there is no project {wanted!r}", cure="List them: bob usage")
    if len(found) > 1:
        choices = ", ".join(f"{full[each]} ({each})" for each in found)
        raise UsageError(f"{len(found)} projects are named {wanted}", cure=f"Choose: {choices}")
    return found[0]


def of_project(bill: Bill, database: Callable[[], Database], wanted: str) -> Bill:
    """Return one project's part of a bill. A name is ambiguous only within that bill."""
    rows = bill.rows(By.PROJECT)
    names, departments = (
        {e["project_id"]: e[key] for e in rows} for key in ("project", "department")
    )
    if not {wanted, wanted.rpartition("/")[2]} & {*names, *names.values()}:
        names, departments = ledger.projects(store := database()), ledger.departments(store)
    chosen = find_project(wanted, names, departments)
    return bill.only(lambda row: row["project_id"] == chosen)


def of_month(consul: Consul, database: Callable[[], Database], month: str, now: float) -> Bill:
    """Return a month's bill: as it was closed, or else from the ledger and the saved prices."""
    period = usage.month(month, now)
    closed = closing.read(consul, usage.month_of(period[0]))
    return closed or compute(database(), period, price_lists.read_all(consul))


def is_stale(reconciled: float | None, end: int) -> bool:
    """Return whether the ledger may lack changes from before a period's end."""
    return (reconciled or 0) < end - STALE_SECONDS


def compute(database: Database, period: tuple[int, int], lists: usage.PriceLists) -> Bill:
    """Compute the bill of a period from the ledger."""
    names, departments = ledger.projects(database), ledger.departments(database)
    machines, latest = vms(database, period, None, lists), usage.prices_at(lists, period[1] - 1)
    others = []
    for row in (
        *resources.rows(resources.histories(database), period, lists),
        *traffic.rows(database, machines, period, lists),
    ):
        ident = row["project_id"]
        owner = {"department": departments.get(ident, ""), "project": names.get(ident, ident)}
        others.append(owner | {key: value for key, value in row.items() if latest or key != "cost"})
    for row in machines:
        row["department"] = departments.get(row["project_id"], "")
    return Bill(machines, others, latest.currency if latest else "")


def vms(
    database: Database,
    period: tuple[int, int],
    project: str | None,
    prices: usage.Prices | usage.PriceLists | None,
) -> list[dict[str, Any]]:
    """Query the `usage.by_vm` rows for a period. `project` filters by name or id."""
    entries, names, known = list[ledger.Entry](), ledger.projects(database), dict[str, str]()
    for page in ledger.pages(database):
        known |= {each.project: each.project for each in page}
        over = {each.vm for each in page if each.state == ledger.DELETED and each.at <= period[0]}
        entries += (each for each in page if each.vm not in over)
    if project is not None:
        chosen = find_project(project, known | names, ledger.departments(database))
        entries = [each for each in entries if each.project == chosen]
    start, end = period
    cpu = {
        row["vm"]: row["mean"]
        for policy, since in ((RAW, max(start, end - RECENT_SECONDS)), (HOURLY, start))
        for row in database.rows(
            f"SELECT mean(cpu_percent) FROM {policy}.vm "
            f"WHERE time >= {since}s AND time < {end}s GROUP BY vm"
        )
    }
    return usage.by_vm(entries, period, names, cpu, prices)
