"""Runs the leader's check of bare-metal machines. It is loaded only once Ironic is deployed."""

from __future__ import annotations

from collections.abc import Callable

from bob import keys
from bob.clients.consul import Consul
from bob.clients.openstack import Client
from bob.daemon.parts import Works, paced
from bob.election import Elector
from bob.operations.reports import report

METAL_SECONDS = 60.0


def works(consul: Consul, elector: Elector, api: Callable[[], Client]) -> Works:
    """Return the loop."""

    def metal() -> float:
        if elector.leads and consul.kv.get(f"{keys.SERVICES}ironic"):
            from bob.metal import watching

            watching.check(consul, api())
        elif elector.leads:
            report(consul, "metal")
        return METAL_SECONDS

    return paced("bare metal", metal)
