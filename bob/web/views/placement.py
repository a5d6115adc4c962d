"""Host groups, and the start order of VMs."""

from __future__ import annotations

from dataclasses import dataclass

from bob.census import placement as census
from bob.cloud import host_groups
from bob.power import start_order
from bob.web.visit import AsAuditor


@dataclass(frozen=True)
class PlacementPage:
    """As in `bob host-group ls` and `bob vm order`. `host_groups` is null while unknown."""

    host_groups: list[census.GroupRow] | None
    start_order: list[census.OrderRow]


def placement(visit: AsAuditor) -> PlacementPage:
    """The host groups, and the order in which VMs start after a shutdown."""
    state = visit.state
    groups = visit.source("Host groups", (), lambda: host_groups.read(state.cloud().api), 60)
    vms, stored = visit.need(state.vms), visit.need(state.view).routines.get(start_order.NAME, {})
    known, projects = visit.read(groups), visit.read(state.projects)
    return PlacementPage(
        None if known is None or projects is None else census.groups(known, projects, vms),
        census.order(start_order.StartOrder.model_validate(stored), vms),
    )
