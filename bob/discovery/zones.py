"""Assigns hosts to zones from arguments like `rack-a=n1,n2` or `rack-b=node-2*`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from fnmatch import fnmatchcase

from bob.discovery.decide import Place, Proposal
from bob.errors import UsageError
from inventory.values import LABEL

ASKED_FROM = 6  # hosts; fewer probably share a rack
EXAMPLE = "rack-a=n1,n2 rack-b=n3,n4 rack-c=n5*"


def assign(proposal: Proposal, words: Sequence[str]) -> Proposal:
    """Put each host into the one zone that names it. Raises `UsageError`."""
    zones: dict[str, str] = {}
    for word in words:
        zone, _, patterns = word.partition("=")
        if not patterns or not re.fullmatch(LABEL, zone):
            raise UsageError(f"{word!r} is not a zone with its hosts", cure=f"Like: {EXAMPLE}")
        for pattern in filter(None, patterns.split(",")):
            if not (names := [each.name for each in proposal.places if _is(each, pattern)]):
                raise UsageError(
                    f"the zone {zone} has {pattern!r}, which matches no host",
                    cure="Use the hosts' names or mgmt addresses.",
                )
            for name in names:
                if zones.setdefault(name, zone) != zone:
                    raise UsageError(f"{name} is in the zones {zones[name]} and {zone}")
    if words and (left := [each.name for each in proposal.places if each.name not in zones]):
        raise UsageError(f"no zone has {', '.join(left)}", cure="Give every host a zone, or none.")
    places = tuple(replace(each, zone=zones.get(each.name, "")) for each in proposal.places)
    return replace(proposal, places=places)


def _is(place: Place, pattern: str) -> bool:
    return any(fnmatchcase(each, pattern) for each in (place.name, str(place.target.address)))
