"""The host's own assessment of its networks, from NIC state and probes of its neighbours.

The local Consul agents supply the neighbours to probe, and the peers to rejoin after a partition.
"""

from __future__ import annotations

import socket
import threading
import time
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from bob import logs
from bob.clients.consul import Consul, Member, MemberStatus
from bob.daemon import echo
from bob.daemon.nics import News, links, places_of
from bob.daemon.parts import Beat
from bob.errors import BobError
from computeha.model import UPLINK_CUT, Own
from computeha.node.kept import Damaged, Kept

ASKED = 3  # neighbours probed on each network
MEMBERS_SECONDS = 3.0  # between polls of a network's members
CALM_SECONDS = 30.0  # the same while the network is healthy
MEMBERS_PATIENCE = 60.0
ROUND_SECONDS = 1.0
ANSWER_SECONDS = 0.4  # even a busy neighbour responds within a tenth of this
# A slow network counts as up: killing VMs would not make it faster. This and ANSWER_SECONDS add up
# to less than SILENT_SECONDS, so detecting a dead network takes no longer.
LATE_SECONDS = 1.2
SILENT_SECONDS = 2.0
SEVERAL = 2
KERNEL_SECONDS = 5.0  # between NIC polls, for changes that the kernel did not announce
PATIENCE = 30.0
UPLINK = Path("/run/bob/compute/uplink")  # the `compute` service names the guests' NIC here


def choose(members: Sequence[Member], node: str) -> tuple[str, ...]:
    """Choose the addresses to probe, preferring servers and varying the choice by node."""
    others = [one for one in members if one.name != node and one.status is MemberStatus.ALIVE]
    order = sorted(others, key=lambda one: (not one.server, zlib.crc32((node + one.name).encode())))
    return tuple(one.address for one in order[:ASKED])


def lost(members: Sequence[Member], node: str) -> tuple[str, ...]:
    """Return the peers to rejoin, servers first, if this node's agent sees no live peer.

    Gossip retries them one by one, which may take 30 s. bob-agent repairs all pools but polls every
    10 s, and by then a briefly disconnected host already counts as lost.
    """
    others = [one for one in members if one.name != node]
    if any(one.status is MemberStatus.ALIVE for one in others):
        return ()
    failed = [one for one in others if one.status is MemberStatus.FAILED]
    return tuple(one.address for one in sorted(failed, key=lambda one: not one.server))


@dataclass(frozen=True)
class Known:
    """Neighbour addresses by network, saved in case a Consul agent is down at the next start."""

    addresses: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


class Neighbours:
    """Tracks the neighbours to probe, and rejoins gossip pools after a partition.

    `agents` are this host's Consul agents by network, and `own` returns each network's state.
    `kept` persists across daemon restarts.
    """

    def __init__(
        self,
        agents: Mapping[str, Consul],
        node: str,
        own: Callable[[], Mapping[str, Own]],
        now: Callable[[], float],
        kept: Kept[Known],
    ) -> None:
        self._agents = agents
        self._node = node
        self._own = own
        self._now = now
        self._looked = dict.fromkeys(agents, float("-inf"))
        self._joined = 0
        self._faults = {name: logs.Fault(f"neighbours on {name}") for name in agents}
        self._kept = kept
        self.addresses = self._load()
        """Neighbour addresses by network. The last known ones are kept while none is alive."""

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Refresh the neighbours until `stop` is set."""
        while not stop.is_set():
            beat(MEMBERS_PATIENCE)
            self.step()
            stop.wait(MEMBERS_SECONDS)

    def step(self) -> None:
        """Refresh each member list that is old or may have changed."""
        own, now = self._own(), self._now()
        for network, consul in self._agents.items():
            if own.get(network) is Own.WELL and now - self._looked[network] < CALM_SECONDS:
                continue
            try:
                self._look(network, consul, own.get(network))
                self._faults[network].passed()
            except BobError as error:
                self._faults[network].failed(error)

    def _look(self, network: str, consul: Consul, own: Own | None) -> None:
        members = consul.agent.members()
        chosen = choose(members, self._node)
        self._looked[network] = self._now() if chosen else float("-inf")
        if chosen:
            if chosen != self.addresses[network]:
                self.addresses[network] = chosen
                self._kept.save(Known(self.addresses))
        elif own is Own.WELL and (missing := lost(members, self._node)):
            self._joined += 1  # rotate, since the first may be gone permanently
            consul.agent.join(missing[self._joined % len(missing)])
            logs.get().info("joined again", network=network)

    def _load(self) -> dict[str, tuple[str, ...]]:
        try:
            known = self._kept.load() or Known()
        except Damaged as error:
            logs.get().warning("neighbours forgotten", error=error.message)
            known = Known()
        return {name: known.addresses.get(name, ()) for name in self._agents}


class Links:
    """Tracks, by kernel notifications, whether each network's NIC exists, is up and has a link.

    `addresses` are our own, by network. `on_change` is called when a link goes down or comes back.
    `uplink` is as in `Lease`.
    """

    def __init__(
        self, addresses: Mapping[str, str], on_change: Callable[[], None], named: Path = UPLINK
    ) -> None:
        self._named = named
        self.uplink = ""
        self._addresses = addresses
        self._on_change = on_change
        self._places: dict[str, int] = {}  # index of the NIC that last had each network's address
        self._indexes: frozenset[int] = frozenset()
        self._fault = logs.Fault("links")
        self.cut: frozenset[str] = frozenset()

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Listen to the kernel until `stop` is set."""
        with News() as news:
            due = 0.0
            while not stop.is_set():
                beat(PATIENCE)
                if time.monotonic() >= due:
                    self._try_to_look()
                    due = time.monotonic() + KERNEL_SECONDS
                if news.wait(KERNEL_SECONDS) and news.concern(self._indexes):
                    due = 0.0

    def look(self) -> None:
        """Refresh the set of networks without a link.

        A NIC that has only lost its address does not count: it may be about to get it back, as
        during reconfiguration, so the neighbour probes are the better signal.
        """
        self._places |= places_of(self._addresses)
        guests = self._guests_nic()
        self._indexes = frozenset((*self._places.values(), *([guests] if guests else ())))
        up = {
            index
            for index in self._indexes
            if any(link.on and link.carrier for link in links(index))
        }
        cut = frozenset(name for name, index in self._places.items() if index not in up)
        own = UPLINK_CUT if guests is not None and guests not in up else ""
        uplink = next((name for name, index in self._places.items() if index == guests), own)
        if (cut, uplink) != (self.cut, self.uplink):
            self.cut, self.uplink = cut, uplink
            self._on_change()

    def _guests_nic(self) -> int | None:
        """Return the guest NIC's index: 0 if it is gone, None if Bob does not manage one."""
        try:
            name = self._named.read_text(encoding="utf-8")
        except OSError:
            return None
        try:
            return socket.if_nametoindex(name) if name else None
        except OSError:
            return 0

    def _try_to_look(self) -> None:
        try:
            self.look()
            self._fault.passed()
        except OSError as error:
            self._fault.failed(error)


def judge(cut: bool, heard: bool, silent: float, asked: int) -> Own:
    """Classify a network from its link state and the neighbour probes.

    `cut`: the NIC has no link. `heard`: a neighbour responded to the last probe. `silent`: the
    seconds for which none of the `asked` neighbours has responded.
    """
    if cut:
        return Own.CUT
    if heard:
        return Own.WELL
    if asked < SEVERAL or silent < SILENT_SECONDS:
        return Own.UNSURE  # a single neighbour may be down itself
    return Own.SILENT


class Networks:
    """Probes neighbours to assess each network. Only `own` is thread-safe.

    `addresses` are our own, by network. `cut` returns the networks without a link, and `neighbours`
    the addresses to probe on each. `on_change` is called when an assessment changes.
    """

    def __init__(
        self,
        addresses: Mapping[str, str],
        port: int,
        cut: Callable[[], frozenset[str]],
        neighbours: Callable[[], Mapping[str, tuple[str, ...]]],
        now: Callable[[], float],
        on_change: Callable[[], None],
    ) -> None:
        self._addresses = addresses
        self._port = port
        self._cut = cut
        self._neighbours = neighbours
        self._now = now
        self._on_change = on_change
        self._heard: frozenset[str] = frozenset()
        self._silent: dict[str, float] = {}  # time of the first unanswered probe
        self._turn = 0

    def own(self) -> Mapping[str, Own]:
        """Return the current assessment of every network."""
        cut, neighbours, now = self._cut(), self._neighbours(), self._now()
        return {
            name: judge(
                name in cut,
                name in self._heard,
                now - self._silent.get(name, now),
                len(neighbours.get(name, ())),
            )
            for name in self._addresses
        }

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Probe until `stop` is set, without pausing while a network is silent."""
        while not stop.is_set():
            beat(PATIENCE)
            began = self._now()
            self.step()
            stop.wait(began + ROUND_SECONDS - self._now())

    def step(self) -> None:
        """Probe one neighbour per network, then all of them where that one does not respond."""
        before, began, cut = self.own(), self._now(), self._cut()
        self._turn += 1
        asked = {n: found for n, found in self._neighbours().items() if found and n not in cut}
        one = {name: (found[self._turn % len(found)],) for name, found in asked.items()}
        there = echo.reached(self._port, self._addresses, one, ANSWER_SECONDS)
        if rest := {name: found for name, found in asked.items() if name not in there}:
            there |= echo.reached(self._port, self._addresses, rest, LATE_SECONDS)
        self._silent = {name: self._silent.get(name, began) for name in asked if name not in there}
        self._heard = there
        if self.own() != before:
            self._on_change()
