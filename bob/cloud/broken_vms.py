"""Finds the VMs that are in ERROR, or stuck in a task state. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from bob.services.nova import Server

STUCK_SECONDS = 3600.0
LISTED = 10


def among(servers: Sequence[Server], now: float) -> list[Server]:
    """Return the broken VMs. One without a host is skipped: its owner saw the launch fail."""
    return [
        each
        for each in servers
        if each.host
        and (now - each.updated >= STUCK_SECONDS if each.task else each.state == "error")
    ]


def findings(servers: Sequence[Server], now: float) -> Iterator[tuple[str, str, str]]:
    """Yield (subject, problem, cure) for the broken VMs."""
    broken = among(servers, now)
    for each in broken[:LISTED]:
        if each.task:
            what = f"has been in the task state {each.task} for over an hour"
            cure = f"See: openstack server event list {each.id}, and nova-compute's log there."
        else:
            what = "is in ERROR"
            cure = f"See why: openstack server show {each.id}. Then hard-reboot or delete it."
        yield "VM state", f"{each.name} on {each.host} {what}", cure
    if len(broken) > LISTED:
        what = f"{len(broken) - LISTED} more VMs are in ERROR or stuck"
        yield "VM state", what, "See: openstack server list --all-projects --long"
