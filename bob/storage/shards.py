"""Stores the OSDs of a large Ceph record under one key for each host.

A shard never changes, and its name is never used again. The record lists its shards, so one write
to the record switches to new ones, and one listing of the directory is consistent.
"""

from __future__ import annotations

import json
import uuid
from collections.abc import Mapping
from typing import Any

from bob.state import packing

DIRECTORY = "osds/"  # below `bob/storage/`
Documents = Mapping[str, Mapping[str, Any]]
"""The documents in `bob/storage/`, by key without that prefix."""


def names(record: Mapping[str, Any]) -> list[str]:
    """List a record's shards. An older Bob refuses a record whose `osds` are such a list."""
    osds = record.get("osds")
    return osds if isinstance(osds, list) else []


def joined(record: Mapping[str, Any], documents: Documents) -> Mapping[str, Any]:
    """Return the record with its shards merged in. Raises `ValueError` if a shard is missing."""
    if not (listed := names(record)):
        return record
    if missing := [name for name in listed if name not in documents]:
        raise ValueError(f"the Ceph record lacks {missing[0]}")
    return {**record, "osds": {key: osd for name in listed for key, osd in documents[name].items()}}


def split(record: Mapping[str, Any], before: Documents) -> tuple[str, dict[str, str]]:
    """Return the record's value, and the new shards that it needs besides those `before`."""
    if len(text := json.dumps(record, indent=2, ensure_ascii=False)) <= packing.LARGE:
        return text, {}
    hosts: dict[str, dict[str, Any]] = {}
    for key, osd in record["osds"].items():
        hosts.setdefault(osd["node"], {})[key] = osd
    known = {name.split("/")[1]: name for name in before}
    listed, new = [], {}
    for host, osds in hosts.items():
        name = known.get(host, "")
        if before.get(name) != osds:
            name = f"{DIRECTORY}{host}/{uuid.uuid4().hex[:12]}"
            new[name] = packing.compact(osds)
        listed.append(name)
    return packing.compact({**record, "osds": listed or {}}), new
