"""Builds the requests on Ceph that the CLI and the web console share."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from bob.errors import UsageError
from bob.operations.record import Request
from bob.storage.disks import BLANK, DB
from bob.storage.listing import names_of, replacement
from bob.storage.record import Storage


def replace_disk(disk: str, storage: Storage, row: Mapping[str, Any], by: str) -> Request:
    """Replace `disk`, given as HOST:DISK. `row` is its entry in `listing.rows_of`."""
    return Request("replace-disk", disk, replacement(storage, row, by))


def replace_db(
    rows: Sequence[Mapping[str, Any]],
    storage: Storage,
    ssd: Mapping[str, Any],
    by: str,
    wipe: Sequence[str],
) -> list[Request]:
    """Rebuild, one at a time, the OSDs whose DBs are on `ssd`. `wipe` must name all their HDDs."""
    host, hdds = ssd["host"], [row for row in rows if row["osd"] in ssd["db_of"]]
    new = next((row for row in rows if by in names_of(row) and row != ssd), None)
    if new is None or any({*wipe}.isdisjoint(names_of(row)) for row in hdds):
        names = " ".join(f"--wipe {row['name']}" for row in hdds)
        raise UsageError(
            f"{ssd['name']} has the DBs of {', '.join(ssd['db_of'])}, which are erased and rebuilt",
            cure=f"Insert an SSD, then: bob disk replace {host}:{ssd['name']} --by NEW {names}",
        )
    if new["state"] not in BLANK and not (new["state"] == DB and new.get("db_of")):
        raise UsageError(f"{by} is not empty ({new['state']})", cure=f"See: bob disk ls {host}")
    return [
        Request(
            "replace-disk",
            f"{host}:{row['name']}",
            replacement(storage, row, row["disk"]) | {"new_db": new["disk"]},
        )
        for row in hdds
    ]
