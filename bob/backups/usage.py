"""The usage records in the cluster's backup: the ledger, in InfluxDB's line protocol."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from typing import IO

from bob.metering import ledger, resources, traffic
from bob.monitoring import database, settings
from bob.operations.step import LeaderContext
from sidecars.runtime.influx import METERING

PART = "usage"
POINT = r'(?s)(?:[^"\n]|"(?:[^"\\]|\\.)*")+\n'  # a name in quotes may hold line breaks


def _database(context: LeaderContext) -> database.Database:
    return database.on_node(settings.load(context.consul, context.nomad))


def lines(store: database.Database, now: float) -> Iterator[str]:
    """Yield the ledger's points. Older traffic is only in the closed bills, which are in Consul."""
    yield from (each.line() for page in ledger.pages(store) for each in page)
    yield from (each.line() for history in resources.histories(store) for each in history)
    yield from traffic.recent(store, now)
    departments = ledger.departments(store)
    for ident, name in ledger.projects(store).items():
        yield ledger.project_line(ident, name, departments.get(ident, ""))


def dump(context: LeaderContext, sink: IO[bytes]) -> bool:
    """Write the records; return whether there are any."""
    if not settings.is_deployed(context.consul):
        return False
    sink.writelines(each.encode() for each in lines(_database(context), time.time()))
    return sink.tell() > 0


def load(context: LeaderContext, source: IO[bytes]) -> None:
    """Load the output of `dump`. Existing records are not duplicated."""
    source.seek(0)
    _database(context).write(re.findall(POINT, source.read().decode()), METERING)
