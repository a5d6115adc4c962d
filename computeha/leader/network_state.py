"""Tracks heartbeats, and determines whether each host is up or down on each network. Pure.

Gossip alone is unreliable: an observer that has lost its own NIC sees all other hosts as failed. So
an observer counts on a network only if it is healthy there and sees a majority of both observers
and hosts, and a majority of all observers must agree. A host's own report over another network
takes precedence.

A new leader measures silence from its own first poll, however long a host was silent before. Values
derived from a lease or sighting are computed once, since there may be thousands of them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from itertools import combinations

from computeha.model import UPLINK_CUT, Lease, Link, Member, Own, Phase, Sighting

SIGHTING_SECONDS = 6.0  # an observer publishes every two seconds
LEASE_SECONDS = 3.0  # a host renews every second
NOBODY: frozenset[str] = frozenset()
Sets = Mapping[str, frozenset[str]]

POLL_SECONDS = 0.3  # maximum interval between the leader's polls
LATE_SECONDS = 1.0 + POLL_SECONDS + 0.1  # a host renews each second: one was missed


@dataclass(frozen=True, slots=True)
class NetworkState:
    """The majority view of a network. Both sets are empty if too few observers are healthy."""

    sound: bool
    alive: frozenset[str] = NOBODY
    failed: frozenset[str] = NOBODY


@dataclass(frozen=True, slots=True)
class LinkState:
    """A host's state on one network.

    `why` is worded to fit one network or several. `certain`: needs no confirmation period. `blind`:
    nothing is known about any host on that network.
    """

    link: Link
    why: str
    certain: bool = False
    blind: bool = False


def network_state(
    network: str, seen: Collection[ObservedSighting], observers: Sequence[str], now: float
) -> NetworkState:
    """Compute the majority view of a network. Only observers that are healthy there vote."""
    sound = [
        each
        for each in seen
        if now - each.moment <= SIGHTING_SECONDS and _is_sound(each, network, observers)
    ]
    if not most(len(sound), len(observers)):
        return NetworkState(sound=False)
    enough = len(observers) // 2 + 1
    return NetworkState(
        sound=True,
        alive=agreed([each.alive[network] for each in sound], enough),
        failed=agreed([each.failed[network] for each in sound], enough),
    )


def _is_sound(seen: ObservedSighting, network: str, observers: Sequence[str]) -> bool:
    alive = seen.alive.get(network, NOBODY)
    return (
        seen.sighting.own.get(network) is Own.WELL
        and most(len(alive.intersection(observers)), len(observers))
        and most(len(alive), seen.known[network])
    )


def agreed(sets: Sequence[frozenset[str]], enough: int) -> frozenset[str]:
    """Return the names that are in at least `enough` of the sets."""
    groups = combinations(sets, enough)
    return NOBODY.union(*(reduce(frozenset.intersection, group) for group in groups))


def link_state(
    host: str, network: str, network_state: NetworkState, heard: Heard | None, now: float
) -> LinkState:
    """Combine the observers' view and the host's own report into its state on a network."""
    if not network_state.sound:
        return LinkState(Link.UNKNOWN, "too few servers are healthy there", blind=True)
    own = Own.UNSURE
    if heard is not None and now - heard.moment <= LEASE_SECONDS:
        own = heard.lease.links.get(network, Own.UNSURE)
    if own is Own.CUT:
        return LinkState(Link.DOWN, "the host reports that its NIC has no link", certain=True)
    if host in network_state.failed:
        if own is Own.WELL:
            return LinkState(
                Link.UNKNOWN, "the host reaches its peers: only its Consul agent is down"
            )
        return LinkState(Link.DOWN, "most servers see the host as failed")
    if host not in network_state.alive:
        return LinkState(Link.UNKNOWN, "the servers disagree about the host, or it has left")
    if own is Own.SILENT:
        return LinkState(Link.UNKNOWN, "the servers see the host, but it hears no peers")
    return LinkState(Link.UP, "the servers see the host")


def most(count: int, total: int) -> bool:
    """Return whether `count` is a strict majority of `total`."""
    return 2 * count > total


@dataclass(frozen=True, slots=True)
class Heard:
    """A host's newest lease, and when we first saw it.

    `calm`: the host is open, reports every network as healthy, and reports no fault.
    """

    lease: Lease
    moment: float
    calm: bool = False

    def is_late(self, now: float) -> bool:
        """Return whether the next renewal is overdue."""
        return now - self.moment > LATE_SECONDS


@dataclass(frozen=True, slots=True)
class ObservedSighting:
    """An observer's newest sighting, and when we first saw it.

    `alive`, `failed` and the member count `known` are keyed by network.
    """

    sighting: Sighting
    moment: float
    alive: Sets
    failed: Sets
    known: Mapping[str, int]


def hear(before: Heard | None, found: Iterable[Lease], now: float) -> Heard | None:
    """Update a host's newest lease from those read on each network.

    A delayed write can bring back an older lease, which does not count as a heartbeat.
    """
    newest = known = before.lease if before else None
    for lease in found:
        if newest is None or (lease is not newest and lease.place > newest.place):
            newest = lease
    if newest is None or newest is known:
        return before
    well = all(own is Own.WELL for own in newest.links.values()) and newest.uplink != UPLINK_CUT
    return Heard(newest, now, calm=well and newest.phase is Phase.OPEN and not newest.faults)


def see(before: ObservedSighting | None, found: Sighting, now: float) -> ObservedSighting:
    """Update an observer's sighting. Any change of `seq` counts, as a restart resets it."""
    if before is not None and found.seq == before.sighting.seq:
        return before
    if before is not None and found.members == before.sighting.members:
        return ObservedSighting(found, now, before.alive, before.failed, before.known)
    return ObservedSighting(
        found,
        now,
        alive=_those(found, Member.ALIVE),
        failed=_those(found, Member.FAILED),
        known={network: len(members) for network, members in found.members.items()},
    )


def _those(sighting: Sighting, wanted: Member) -> Sets:
    return {
        network: frozenset(name for name, member in members.items() if member is wanted)
        for network, members in sighting.members.items()
    }
