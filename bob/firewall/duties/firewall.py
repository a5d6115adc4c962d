"""Keeps the firewall policy in sync with the nodes, the services and the inventory."""

from __future__ import annotations

from collections.abc import Sequence

from bob.firewall.decide import decide
from bob.firewall.publishing import publish
from bob.operations.duty import Action, Do, Memory
from bob.services.catalogue import Catalogue, own_catalogue
from bob.state.view import ClusterView

INTERVAL = 3.0


class FirewallKeeper:
    """Publishes the firewall policy whenever the stored one is out of date."""

    name = "firewall"
    interval = INTERVAL

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue

    def decide(self, view: ClusterView, now: float, memory: Memory) -> Sequence[Action]:
        if decide(view, self._catalogue).dump() == view.firewall:
            return ()
        return (Do("publish the firewall policy", publish),)


DUTY = FirewallKeeper(own_catalogue())
