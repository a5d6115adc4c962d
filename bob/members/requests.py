"""Builds the requests on nodes that the CLI and the web console share."""

from __future__ import annotations

from bob.operations.record import Request


def maintain(node: str, deadline: int, *, leave_vms: bool) -> Request:
    """Drain a node. Instances that are left after `deadline` seconds are stopped."""
    return Request("maintain", node, {"deadline": deadline, "leave_vms": leave_vms})


def end_maintenance(node: str) -> Request:
    """Return a drained node to service."""
    return Request("maintain", node, {"off": True})
