"""Tracks the members of a grouped alert, so that an open alert hides no new failure. Pure."""

from __future__ import annotations

import zlib
from collections.abc import Collection, Mapping

# A larger group is stored as one checksum, which keeps the state within Consul's size limit. Any
# change of it then counts as a new member.
LARGEST = 200


def checksums(members: Mapping[str, str]) -> dict[str, str]:
    """Return the members' labels, keyed by the checksums under which they are stored."""
    if len(members) > LARGEST:
        return {_checksum("\n".join(sorted(members))): ""}
    return {_checksum(key): label for key, label in members.items()}


def retained(
    known: Mapping[str, float], present: Collection[str], now: float, seconds: float
) -> dict[str, float]:
    """Return `known` without the members that have been absent for `seconds`.

    Each value is the time at which the member disappeared, or 0 while it is present.
    """
    return {
        name: 0.0 if name in present else absent or now
        for name, absent in known.items()
        if not absent or now - absent < seconds
    }


def _checksum(text: str) -> str:
    return f"{zlib.crc32(text.encode(errors='replace')):08x}"
