"""Chooses the number of Consul and Nomad servers, and the nodes that run them. Pure.

Servers are assigned to the zones round-robin, with zones and their nodes in file order. So no
zone holds two more servers than another that still has spare nodes, and the fullest zone's
share is as small as possible.

Whether one zone may hold a majority depends on the number of zones:

- One zone: accepted, since the operator has declared only one failure domain.
- Two zones: a warning, since any odd number of servers leaves a majority in one of them.
- Three or more: with 3 servers no zone has a majority. If the other zones have fewer than 3
  nodes in total, an explicit request for 5 servers is refused, and the default stays at 3.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import chain, zip_longest

FIVE_SERVERS_FROM = 30  # nodes; below this, two more voters cost more than they protect
REDUNDANT = 3
LARGE = 5


def server_count(
    zones: Sequence[str], wanted: int | None, five_servers_from: int, *, single: bool = False
) -> int:
    """Return the number of servers, which may exceed the number of nodes.

    `zones` has the zone of every node. `single` allows one server while there are too few nodes for
    three.
    """
    if wanted is not None:
        return wanted
    if single and len(zones) < REDUNDANT:
        return 1
    if len(zones) < five_servers_from:
        return REDUNDANT
    avoidable = len(set(zones)) > 2 and majority_zone(zones, LARGE) is not None
    return REDUNDANT if avoidable else LARGE


def deal(zones: Sequence[str], count: int) -> tuple[int, ...]:
    """Return the indexes of the nodes that become servers, chosen round-robin across zones."""
    members: dict[str, list[int]] = {}
    for position, zone in enumerate(zones):
        members.setdefault(zone, []).append(position)
    rounds = chain.from_iterable(zip_longest(*members.values()))
    return tuple(position for position in rounds if position is not None)[:count]


def majority_zone(zones: Sequence[str], count: int) -> str | None:
    """Return the zone that would hold a majority of `count` servers, or None."""
    held = Counter(zones[position] for position in deal(zones, count))
    return next((zone for zone, servers in held.items() if servers > count // 2), None)
