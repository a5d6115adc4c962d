"""Leases, cases and sightings that tests change in one place."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from computeha.config import Action
from computeha.leader.network_state import Heard, ObservedSighting, hear, see
from computeha.leader.situation import HostState, Situation
from computeha.model import (
    Isolation,
    Lease,
    Link,
    Member,
    Own,
    Phase,
    Record,
    Sighting,
    Stage,
    Times,
)

NETWORKS = ("mgmt", "storage", "tenant")
OBSERVERS = ("s1", "s2", "s3")
NOW = 1000.0
UP = (Link.UP,) * 3


def lease(**changed: Any) -> Lease:
    """Of h1 in its boot "b1": open, armed, well everywhere, and has obeyed order 4."""
    values: dict[str, Any] = {
        "node": "h1", "boot_id": "b1", "seq": 10, "phase": Phase.OPEN, "number": 4,
        "times": Times(), "armed": True, "isolation": Isolation.FENCE,
        "links": dict.fromkeys(NETWORKS, Own.WELL), "vms": ("a", "b"),
    }  # fmt: skip
    return Lease(**(values | changed))


def heard(age: float = 0.5, **changed: Any) -> Heard:
    """A lease that was seen `age` seconds ago."""
    found = hear(None, [lease(**changed)], NOW - age)
    assert found is not None
    return found


def record(**changed: Any) -> Record:
    """h1 is being fenced by order 5."""
    values: dict[str, Any] = {"node": "h1", "stage": Stage.FENCING, "number": 5, "boot_id": "b1"}
    return Record(**(values | changed))


def verdict(
    action: Action = Action.NONE,
    since: float = 0.0,
    certain: bool = False,
    links: tuple[Link, ...] = UP,
) -> HostState:
    """So judged since `since`."""
    return HostState(action, "why", certain, since, links)


def case(**changed: Any) -> Situation:
    """h1 in service, well, heard just now."""
    values: dict[str, Any] = {
        "record": Record("h1"), "state": verdict(), "entered": 0.0, "heard": heard(),
    }  # fmt: skip
    values |= changed
    state = values.pop("state")
    return Situation(**{"host_state": state, **values})


def sightings(
    failed: Mapping[str, Iterable[str]] | None = None,
    own: Mapping[str, Own] | None = None,
    hosts: Iterable[str] = ("h1", "h2", "h3"),
) -> list[ObservedSighting]:
    """All observers see the same, but for the hosts that each has lost, and their own networks."""
    names = (*OBSERVERS, *hosts)
    found = []
    for observer in OBSERVERS:
        lost = set((failed or {}).get(observer, ()))
        members = {name: Member.FAILED if name in lost else Member.ALIVE for name in names}
        mine = (own or {}).get(observer, Own.WELL)
        sighting = Sighting(
            observer, 1, dict.fromkeys(NETWORKS, mine), dict.fromkeys(NETWORKS, members)
        )
        found.append(see(None, sighting, NOW - 1.0))
    return found
