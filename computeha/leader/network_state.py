"""Who was heard when, and whether each host is up or down on each network. Pure.

Gossip alone is hearsay: an observer that lost its own NIC sees everybody else as failed. So only
observers count that are well on a network themselves and see each other and most hosts there, and
most of all observers have to agree. What a host says of itself over another network goes first.

A new leader counts from its own first look: a host that is silent for long is silent anew for it.
What is derived from a lease or a sighting is derived once: there may be thousands of them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from itertools import combinations

from computeha.model import UPLINK_CUT, Lease, Link, Member, Own, Phase, Sighting

SIGHTING_SECONDS = 6.0  # an observer speaks every two seconds
LEASE_SECONDS = 3.0  # a host speaks every second
NOBODY: frozenset[str] = frozenset()
Sets = Mapping[str, frozenset[str]]

POLL_SECONDS = 0.3  # between two looks of the leader, at most
LATE_SECONDS = 1.0 + POLL_SECONDS + 0.1  # a host renews each second: one was missed


@dataclass(frozen=True, slots=True)
class NetworkState:
    """A network as most observers see it; neither set has anybody when too few of them are well."""

    sound: bool
    alive: frozenset[str] = NOBODY
    failed: frozenset[str] = NOBODY


@dataclass(frozen=True, slots=True)
class LinkState:
    """A host on one network, and why: `why` tells it of one network or of several. `certain`: it
    needs no patience. `blind`: nothing is known of anybody there."""

    link: Link
    why: str
    certain: bool = False
    blind: bool = False


def network_state(
    network: str, seen: Collection[ObservedSighting], observers: Sequence[str], now: float
) -> NetworkState:
    """What most of all observers say of a network. Only those have a say that are well there."""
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
    """Whoever is in at least `enough` of the sets."""
    groups = combinations(sets, enough)
    return NOBODY.union(*(reduce(frozenset.intersection, group) for group in groups))


def link_state(
    host: str, network: str, network_state: NetworkState, heard: Heard | None, now: float
) -> LinkState:
    """A host on a network."""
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
    """More than half."""
    return 2 * count > total


@dataclass(frozen=True, slots=True)
class Heard:
    """The newest lease of a host, and when we saw it first. `calm`: it is open, finds itself
    well on every network, and reports no fault."""

    lease: Lease
    moment: float
    calm: bool = False

    def is_late(self, now: float) -> bool:
        """It may be lost."""
        return now - self.moment > LATE_SECONDS


@dataclass(frozen=True, slots=True)
class ObservedSighting:
    """The newest sighting of an observer, and when we saw it first. By network: who is alive, who
    has failed, and of how many it knows."""

    sighting: Sighting
    moment: float
    alive: Sets
    failed: Sets
    known: Mapping[str, int]


def hear(before: Heard | None, found: Iterable[Lease], now: float) -> Heard | None:
    """What is known of a host after its leases were read on every network.

    A write that was late on its way shows an older lease again, which is no news.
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
    """What is known of an observer. A restarted one counts from the start again."""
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
