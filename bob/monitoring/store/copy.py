"""Merges a peer's points into this store. Runs as a child process, with arguments on stdin."""

from __future__ import annotations

import json
import os
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice, pairwise

from bob.monitoring.store.schema import DOWNSAMPLED, field_types
from sidecars.runtime import influx
from sidecars.runtime.influx import Client, Endpoint, Failed, identifier

BATCH_LINES = 5000
DAY = 86400
WINDOWS = {influx.RAW: DAY // 4, influx.HOURLY: 28 * DAY}  # keeps each query short
TIMEOUT = 120.0


def copy(source: Client, target: Client, since: float, raw_days: int) -> int:
    """Copy all points from the Unix time `since` on, and return their count. Raises `Failed`."""
    count, now = 0, int(time.time())
    for database, writable in influx.WRITABLE.items():
        for policy in (*writable, *[influx.HOURLY] * (database in DOWNSAMPLED)):
            days = raw_days if policy == influx.RAW else 365
            cuts = range(now - days * DAY, now, WINDOWS.get(policy, days * DAY))
            edges = [int(since), *(cut for cut in cuts if cut > since), now + 2 * DAY]
            lines = (
                line
                for name, fields in field_types(source, database, policy).items()
                for window in pairwise(edges)
                for line in _read(
                    source, f'"{database}"."{policy}".{identifier(name)}', fields, window
                )
            )
            while batch := list(islice(lines, BATCH_LINES)):
                _write(target, database, policy, batch)
                count += len(batch)
    return count


def _read(
    source: Client, measurement: str, types: Mapping[str, Sequence[str]], window: tuple[int, int]
) -> Iterator[str]:
    query = (
        f"SELECT * FROM {measurement} WHERE time >= {window[0]}s AND time < {window[1]}s GROUP BY *"
    )
    for series in source.stream(query, influx.METRICS):
        names, tags = series["columns"][1:], series.get("tags", {})
        floats = {name for name in names if "float" in types.get(name, ())}  # JSON has 1 for 1.0
        for moment, *values in series["values"]:
            fields = {
                name: float(value) if type(value) is int and name in floats else value
                for name, value in zip(names, values, strict=True)
                if value is not None and name in types  # the relays deliver newer fields
            }
            yield influx.line(series["name"], tags, fields, moment)


def _write(target: Client, database: str, policy: str, lines: Sequence[str]) -> None:
    try:
        target.write(database, "".join(lines).encode(), policy)
    except Failed as error:
        if "partial write" not in str(error):  # expected for points that have just expired
            raise


def main() -> None:
    """Print the number of points, or exit with the error."""
    os.nice(10)
    given = json.loads(sys.stdin.readline())
    source, target = (Client(Endpoint(**given[end]), TIMEOUT) for end in ("source", "target"))
    try:
        sys.stdout.write(str(copy(source, target, given["since"], given["raw_days"])))
    except Failed as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()
