"""Decides whether a store has every acknowledged point, and how to fill its gaps. Pure.

- If the store is new, or a relay dropped its batches, it takes a full copy.
- If a relay has disappeared with its buffer, it copies the period since then from each peer.
- If relays still hold batches for it, it waits for them.

Copies merge and never erase, so stores with different gaps can complete each other.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

CAUGHT_UP_SECONDS, BEHIND_SECONDS = 3.0, 30.0
CHECKPOINT_SECONDS = 600  # `synced` is rounded down to this, so that it is rarely written
LATE_SECONDS = 900.0  # how long collectors keep retrying


@dataclass(frozen=True)
class Progress:
    """A store's replication state, saved with its data and published for its peers.

    For each relay, `dropped` is the last dropped batch that the store has noticed, and `synced` the
    Unix time up to which all batches have arrived. `copy_from` lists the source peers of an
    unfinished full copy, and `fill_from` the time from which to copy each peer after losing a
    relay.
    """

    new: bool = True
    dropped: Mapping[str, int] = field(default_factory=dict)
    synced: Mapping[str, float] = field(default_factory=dict)
    copy_from: tuple[str, ...] = ()
    fill_from: Mapping[str, float] = field(default_factory=dict)


@dataclass(frozen=True)
class Cursor:
    """A store's position at a relay."""

    dropped: int
    lag: float


@dataclass(frozen=True)
class Backlog:
    """A relay's report on its buffer and on each store's position in it."""

    id: str
    bytes: int
    rejected: int
    stores: Mapping[str, Cursor]


@dataclass(frozen=True)
class Facts:
    """A store's view of its peers and relays.

    `peers` are the other stores that have ever run, and `relays` the relays that respond.
    """

    node: str
    now: float
    relays: Sequence[Backlog]
    peers: Mapping[str, Progress]
    reachable: frozenset[str]


@dataclass(frozen=True)
class Copy:
    """A planned merge of a peer's points from the Unix time `since` on (0 for all).

    `enough` means that the peer has no gap, so no other full copy is needed.
    """

    peer: str
    since: float = 0.0
    enough: bool = False


def observe(known: Progress, facts: Facts) -> Progress:
    """Return the progress, updated with any gaps that the facts reveal."""
    cursors = {r.id: r.stores[facts.node] for r in facts.relays if facts.node in r.stores}
    dropped = {relay: each.dropped for relay, each in cursors.items() if each.dropped}
    gap = known.new or any(last != known.dropped.get(relay) for relay, last in dropped.items())
    fills = {peer: since for peer, since in known.fill_from.items() if peer in facts.peers}
    for relay in known.synced.keys() - cursors.keys():
        since = known.synced[relay] - LATE_SECONDS
        fills = {peer: min(since, fills.get(peer, since)) for peer in facts.peers}
    return replace(
        known,
        new=False,
        dropped={**known.dropped, **dropped},
        synced={
            relay: (facts.now - each.lag) // CHECKPOINT_SECONDS * CHECKPOINT_SECONDS
            for relay, each in cursors.items()
        },
        copy_from=tuple(peer for peer in facts.peers if gap or peer in known.copy_from),
        fill_from=fills,
    )


def next_copy(known: Progress, facts: Facts) -> Copy | None:
    """Choose the next copy, preferring a full copy from a peer that has no gap."""
    sources = [peer for peer in known.copy_from if peer in facts.reachable]
    copies = [Copy(peer, enough=_has_no_gap(peer, facts)) for peer in sources]
    copies += [Copy(*fill) for fill in known.fill_from.items() if fill[0] in facts.reachable]
    return max(copies, key=lambda copy: copy.enough, default=None)


def _has_no_gap(peer: str, facts: Facts) -> bool:
    """Whether the peer has no gap, including gaps that it has not noticed yet."""
    its = facts.peers[peer]
    return not (its.new or its.copy_from) and all(
        peer in relay.stores and relay.stores[peer].dropped == its.dropped.get(relay.id, 0)
        for relay in facts.relays
    )


def copied(known: Progress, copy: Copy) -> Progress:
    """Return the progress after a successful copy. `known` must not have changed during it."""
    fills = {peer: since for peer, since in known.fill_from.items() if peer != copy.peer}
    left = tuple(peer for peer in known.copy_from if copy.since or peer != copy.peer)
    return replace(known, fill_from=fills, copy_from=() if copy.enough else left)


def missing(known: Progress, facts: Facts, *, serving: bool) -> str:
    """Return why the store should not serve reads, or "" if it is complete."""
    if known.copy_from:
        if facts.reachable.isdisjoint(known.copy_from):
            return f"needs a full copy, and waits for {' or '.join(known.copy_from)}"
        return "taking a full copy"
    if any(facts.node not in relay.stores for relay in facts.relays):
        return "waiting for the relays to add it"
    lag = max((relay.stores[facts.node].lag for relay in facts.relays), default=0.0)
    if lag > (BEHIND_SECONDS if serving else CAUGHT_UP_SECONDS):
        return "catching up from the relays"
    if not serving and facts.reachable & known.fill_from.keys():
        return "copying the points of a lost relay"
    return ""
