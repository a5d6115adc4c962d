"""How this host finds each of its networks itself: it knows its NICs, and asks neighbours.

From its Consul agents it knows whom to ask, and whom to join again after a network was cut.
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

ASKED = 3  # neighbours on each network
MEMBERS_SECONDS = 3.0  # between two looks at the members of a network
CALM_SECONDS = 30.0  # the same while it is well
MEMBERS_PATIENCE = 60.0
ROUND_SECONDS = 1.0
ANSWER_SECONDS = 0.4  # a neighbour that has much to do answers within a tenth of it
# A network that is slow is there: killing VMs would not make it faster. Both together are less than
# SILENT_SECONDS, so one that is dead is found no later.
LATE_SECONDS = 1.2
SILENT_SECONDS = 2.0
SEVERAL = 2
KERNEL_SECONDS = 5.0  # between two looks at the NICs, for what the kernel did not tell
PATIENCE = 30.0
UPLINK = Path("/run/bob/compute/uplink")  # the service `compute` names the guests' NIC there


def choose(members: Sequence[Member], node: str) -> tuple[str, ...]:
    """The addresses to ask: of servers if there are any, and not the same ones for every node."""
    others = [one for one in members if one.name != node and one.status is MemberStatus.ALIVE]
    order = sorted(others, key=lambda one: (not one.server, zlib.crc32((node + one.name).encode())))
    return tuple(one.address for one in order[:ASKED])


def lost(members: Sequence[Member], node: str) -> tuple[str, ...]:
    """Whom to join when the agent of this node has lost everybody: servers first. Else nobody.

    Gossip tries one of them after the other by itself, which may take half a minute. bob-agent sees
    to all pools, and looks every ten seconds: by then a host that was cut shortly counts as lost.
    """
    others = [one for one in members if one.name != node]
    if any(one.status is MemberStatus.ALIVE for one in others):
        return ()
    failed = [one for one in others if one.status is MemberStatus.FAILED]
    return tuple(one.address for one in sorted(failed, key=lambda one: not one.server))


@dataclass(frozen=True)
class Known:
    """Addresses by network, for the next start of the daemon: it may find an agent dead."""

    addresses: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


class Neighbours:
    """`agents` are the Consul agents of this host by network, `own` how each network is. `kept`
    outlives the daemon."""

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
        """By network. Those that were there last, while nobody is."""

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Know them until `stop` is set."""
        while not stop.is_set():
            beat(MEMBERS_PATIENCE)
            self.step()
            stop.wait(MEMBERS_SECONDS)

    def step(self) -> None:
        """Ask the agents whose answer is old, or may have changed."""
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
            self._joined += 1  # another one each time: the first may be gone for good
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
    """Whether the NIC of each network is there, on, and has a link: the kernel tells at once.

    `addresses` are our own, by network. `on_change` is called when one is cut or back. `uplink`
    is as in `Lease`.
    """

    def __init__(
        self, addresses: Mapping[str, str], on_change: Callable[[], None], named: Path = UPLINK
    ) -> None:
        self._named = named
        self.uplink = ""
        self._addresses = addresses
        self._on_change = on_change
        self._places: dict[str, int] = {}  # where the address of each network was last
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
        """See which networks are cut now.

        A NIC that has lost its address only may be about to get it back, as while the network is
        configured anew: whether anybody answers tells more then.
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
        """Its index; 0 when it is gone, and None where Bob does not wire the guests."""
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
    """A network, from whether its NIC is cut, whether a neighbour answered when one was asked last,
    and for how many seconds none of `asked` has."""
    if cut:
        return Own.CUT
    if heard:
        return Own.WELL
    if asked < SEVERAL or silent < SILENT_SECONDS:
        return Own.UNSURE  # a single neighbour may be down itself
    return Own.SILENT


class Networks:
    """`own` may be called by any thread; the rest belongs to one.

    `addresses` are our own by network, `cut` the networks without a link now, `neighbours` whom to
    ask on each. `on_change` is called when a network is judged anew.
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
        self._silent: dict[str, float] = {}  # when the first question was not answered
        self._turn = 0

    def own(self) -> Mapping[str, Own]:
        """Every network as it is now."""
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
        """Ask until `stop` is set; at once again where nobody answers."""
        while not stop.is_set():
            beat(PATIENCE)
            began = self._now()
            self.step()
            stop.wait(began + ROUND_SECONDS - self._now())

    def step(self) -> None:
        """One neighbour on each network, all of them where it is silent."""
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
