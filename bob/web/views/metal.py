"""The bare-metal machines."""

from __future__ import annotations

from dataclasses import dataclass

from bob.metal import machines
from bob.web.visit import AsAuditor

SECONDS = 10


@dataclass(frozen=True)
class MetalPage:
    """The machines, if Ironic is `deployed`."""

    deployed: bool
    machines: list[machines.Machine]


def metal(visit: AsAuditor) -> MetalPage:
    """The bare-metal machines, as in `bob metal ls`."""
    state = visit.state

    def read() -> MetalPage:
        deployed = machines.is_deployed(state.site.consul)
        return MetalPage(deployed, machines.listed(state.cloud().api) if deployed else [])

    return visit.need(visit.source("Bare metal", (), read, SECONDS))
