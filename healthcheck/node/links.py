"""Tracks each network's NIC, through kernel notifications and an occasional poll."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Mapping, Sequence

from bob.daemon.nics import Link, News, links, places_of
from bob.daemon.parts import Beat
from healthcheck.config import OwnNetwork
from healthcheck.node.facts import Leg, Nic

WAIT_SECONDS = 1.0
PATIENCE = 60.0


class LinkWatch:
    """Calls `on_change` when the kernel reports a change to one of our NICs."""

    def __init__(self, networks: Sequence[OwnNetwork], on_change: Callable[[], None]) -> None:
        self._addresses = {network.name: network.address for network in networks}
        self._on_change = on_change
        self._own: frozenset[int] | None = None  # None: any NIC may be ours

    def sense(self) -> Mapping[str, Nic | None]:
        """Return each network's NIC, or None if no NIC has its address. Raises `OSError`."""
        places, every = places_of(self._addresses), tuple(links())
        found = {name: nic_at(places.get(name, 0), every) for name in self._addresses}
        own = {link.index for link in every if {link.index, link.bond} & set(places.values())}
        self._own = None if None in found.values() else frozenset(own)
        return found

    def run(self, stop: threading.Event, beat: Beat) -> None:
        """Listen for kernel notifications until `stop` is set."""
        with News() as news:
            self._on_change()  # a change before the subscription would be missed
            while not stop.is_set():
                beat(PATIENCE)
                if news.wait(WAIT_SECONDS) and news.concern(self._own):
                    self._on_change()


def nic_at(index: int, every: Collection[Link]) -> Nic | None:
    """Return the NIC with this index, including its members if it is a bond."""
    legs = tuple(Leg(link.name, link.carrier) for link in every if link.bond == index)
    for link in every:
        if link.index == index:
            return Nic(link.name, link.on, link.carrier, link.changes, legs)
    return None
