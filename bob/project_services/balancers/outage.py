"""Keeps an outage of Octavia from affecting the projects that do not use it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from bob.clients.consul import Consul
from bob.errors import Temporary
from sidecars.netns.records import BALANCER, GROUPS, Group


@contextmanager
def tolerated(consul: Consul, project: str) -> Iterator[None]:
    """Ignore a temporary failure, unless a load balancer of the project is published."""
    published = consul.kv.list(f"{GROUPS}{BALANCER}-")  # first: the block may remove the last one
    try:
        yield
    except Temporary:
        if any(Group.parse(each.value).project == project for each in published):
            raise
