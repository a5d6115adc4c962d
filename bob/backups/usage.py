"""The usage records in the cluster's backup: the ledger, in InfluxDB's line protocol."""

from __future__ import annotations

import re
from typing import IO

from bob.metering import ledger
from bob.monitoring import database, settings
from bob.operations.step import LeaderContext
from sidecars.runtime.influx import METERING

PART = "usage"
POINT = r'(?s)(?:[^"\n]|"(?:[^"\\]|\\.)*")+\n'  # a name in quotes may hold line breaks


def _database(context: LeaderContext) -> database.Database:
    return database.on_node(settings.load(context.consul, context.nomad))


def dump(context: LeaderContext, sink: IO[bytes]) -> bool:
    """Write the records; return whether there are any."""
    if not settings.is_deployed(context.consul):
        return False
    store = _database(context)
    sink.writelines(each.line().encode() for page in ledger.pages(store) for each in page)
    sink.writelines(ledger.project_line(*each).encode() for each in ledger.projects(store).items())
    return sink.tell() > 0


def load(context: LeaderContext, source: IO[bytes]) -> None:
    """Load the output of `dump`. Existing records are not duplicated."""
    source.seek(0)
    _database(context).write(re.findall(POINT, source.read().decode()), METERING)
