"""Decides when a service gets one instance more or fewer. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

SAMPLE_SECONDS = 30
BUSY_SECONDS, BUSY_SAMPLES = 150, 3  # a burst is over before a new instance has started
CALM_SECONDS = 1800
SATURATED_PERCENT = 85.0
HEADROOM = 0.75  # of the remaining instances' slots, so that a removal causes no new queue


class Sample(NamedTuple):
    """A service's requests in all load balancers, `age` seconds ago."""

    age: float
    queued: float
    sessions: float


@dataclass(frozen=True)
class Facts:
    """A service with a range of instances.

    `unchanged` is the time in seconds since its last change, and `slots` the number of requests
    that one instance takes. `cpu` has the percentages of the hosts that may run it, if known.
    """

    count: int
    bounds: tuple[int, int]
    unchanged: float
    samples: Sequence[Sample]
    slots: int
    hosts: Collection[str]
    cpu: Mapping[str, float | None]


@dataclass(frozen=True)
class Decision:
    """The new instance count. `obstacle` is why requests stay queued."""

    count: int
    excluded: tuple[str, ...] = ()
    obstacle: str = ""


def decide(facts: Facts) -> Decision:
    """Add an instance while requests queue, and remove one after half an hour with room."""
    (least, most), count = facts.bounds, facts.count
    if count > max(least, len(facts.cpu)):
        return Decision(count - 1)
    if len(facts.hosts) < count:  # the queue may be that of a failover
        return Decision(count)
    recent = (each for each in facts.samples if each.age < min(BUSY_SECONDS, facts.unchanged))
    if sum(each.queued > 0 for each in recent) >= BUSY_SAMPLES:
        others = {host: cpu for host, cpu in facts.cpu.items() if host not in facts.hosts}
        full = sorted(h for h, cpu in others.items() if cpu is None or cpu >= SATURATED_PERCENT)
        if count >= most:
            return Decision(count, obstacle="it has its maximum of instances")
        if len(full) == len(others):
            return Decision(count, obstacle="no other host has CPU to spare")
        return Decision(count + 1, tuple(full))
    samples = [each for each in facts.samples if each.age < CALM_SECONDS]
    known = facts.unchanged >= CALM_SECONDS and len(samples) >= 0.8 * CALM_SECONDS / SAMPLE_SECONDS
    crowded = sum(each.sessions > HEADROOM * facts.slots * (count - 1) for each in samples)
    return Decision(count - (count > least and known and crowded < BUSY_SAMPLES))
