"""Tracks the members of a grouped alert, so that an open alert hides no new failure. Pure."""

from __future__ import annotations

import zlib
from collections.abc import Collection, Mapping

# A larger group is stored as one checksum, which keeps the state within Consul's size limit. Any
# change of it then counts as a new member.
LARGEST = 200


def checksums(members: Mapping[str, str]) -> dict[str, str]:
    """The label of each member, by the checksum that is stored for it."""
    if len(members) > LARGEST:
        return {_checksum("\n".join(sorted(members))): ""}
    return {_checksum(key): label for key, label in members.items()}


def retained(
    known: Mapping[str, float], present: Collection[str], now: float, seconds: float
) -> dict[str, float]:
    """Drop what has been absent for `seconds`. A value is since when it is absent, or 0."""
    return {
        name: 0.0 if name in present else absent or now
        for name, absent in known.items()
        if not absent or now - absent < seconds
    }


def _checksum(text: str) -> str:
    return f"{zlib.crc32(text.encode(errors='replace')):08x}"
