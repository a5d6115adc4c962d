"""Builds the requests on Ceph that the CLI and the web console share."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from bob.operations.record import Request
from bob.storage.listing import replacement
from bob.storage.record import Storage


def replace_disk(disk: str, storage: Storage, row: Mapping[str, Any], by: str) -> Request:
    """Replace `disk`, given as HOST:DISK. `row` is its entry in `listing.rows_of`."""
    return Request("replace-disk", disk, replacement(storage, row, by))
