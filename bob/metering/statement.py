"""The usage of a period, read from the stores."""

from __future__ import annotations

from typing import Any

from bob.errors import UsageError
from bob.metering import ledger, usage
from bob.monitoring.database import Database
from sidecars.runtime.influx import HOURLY, RAW

RECENT_SECONDS = 7200  # not downsampled yet


def vms(
    database: Database, period: tuple[int, int], project: str | None, prices: usage.Prices | None
) -> list[dict[str, Any]]:
    """Query the `usage.by_vm` rows for a period. `project` filters by name or id."""
    entries, names, known = list[ledger.Entry](), ledger.projects(database), dict[str, str]()
    for page in ledger.pages(database):
        known |= {each.project: each.project for each in page}
        over = {each.vm for each in page if each.state == ledger.DELETED and each.at <= period[0]}
        entries += (each for each in page if each.vm not in over)
    if project is not None:
        chosen = {ident for ident, name in (known | names).items() if project in (ident, name)}
        if not chosen:
            raise UsageError(f"there is no project {project!r}", cure="List them: bob usage")
        entries = [each for each in entries if each.project in chosen]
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
