"""Writes the firewall policy where the agents watch it."""

from __future__ import annotations

from bob.firewall.decide import decide
from bob.keys import FIREWALL_KEY
from bob.operations.step import LeaderContext
from bob.services.catalogue import own_catalogue
from bob.state.cluster_records import sense


def publish(context: LeaderContext) -> None:
    """Publish the policy from a fresh view; a stale one could lock out a newly added node."""

    def current(_: object) -> str:
        return decide(sense(context.networks, context.nomad), own_catalogue()).dump()

    context.records.change(FIREWALL_KEY, current)
