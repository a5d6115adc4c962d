"""Keeps nova-compute from fetching allocations that it will not use.

At each claim and each periodic update, Nova asks Placement about every VM on the host, one request
each, while it holds the host's lock. It uses the answers only at startup, and for PCI devices that
are tracked in Placement.
"""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

_needed = ContextVar("needed", default=True)  # each green thread has its own


def fetch_only_when_needed(tracker: Any, client: Any, tracks_pci: Callable[[], bool]) -> None:
    """Patch `ResourceTracker` and `SchedulerReportClient` to skip unneeded allocation fetches."""
    update, fetch = tracker._update_to_placement, client.get_allocations_for_provider_tree

    def updating(self: Any, context: Any, compute_node: Any, startup: bool) -> None:
        before = _needed.set(startup or tracks_pci())
        try:
            update(self, context, compute_node, startup)
        finally:
            _needed.reset(before)

    def fetching(self: Any, context: Any, nodename: str) -> Any:
        # Not an empty mapping, which Nova could write back to Placement.
        return fetch(self, context, nodename) if _needed.get() else None

    tracker._update_to_placement, client.get_allocations_for_provider_tree = updating, fetching


def install() -> None:
    """Patch Nova. Call this before nova-compute starts."""
    from nova import objects

    objects.register_all()
    from nova.compute.resource_tracker import ResourceTracker
    from nova.conf import CONF
    from nova.scheduler.client.report import SchedulerReportClient

    fetch_only_when_needed(
        ResourceTracker, SchedulerReportClient, lambda: CONF.pci.report_in_placement
    )
