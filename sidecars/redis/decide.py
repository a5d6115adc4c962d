"""What the keeper of a Redis server does. Pure.

observed                                              action
this server is the master                             mark: stamp the data with the time
it replicates the master, or tries to                 none
another server is the master                          follow it
no master for longer than a sentinel failover takes   appoint one
the local sentinel names another master for as long   renew: restart the sentinel
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from sidecars.redis.peers import Server

Action = Literal["", "mark", "follow", "appoint", "renew"]


class Observation(NamedTuple):
    """What one cycle sees."""

    me: Server | None
    master: str = ""
    """The server that claims to be master."""
    lost: float = 0.0
    """Seconds since this server was in sync."""
    choosing: bool = False
    """Whether sentinels know a master, and so may be about to fail over."""
    contradicted: float = 0.0
    """Seconds since the local sentinel named the real master."""


def decide(seen: Observation, failover_seconds: float) -> Action:
    """Choose the keeper's next action; see the table in the module docstring."""
    me = seen.me
    if me is None:
        return ""
    if seen.contradicted >= failover_seconds:
        return "renew"
    if seen.master == me.host:
        return "mark"
    if seen.master:
        return "" if seen.master == me.of else "follow"
    return "" if seen.choosing and seen.lost < failover_seconds else "appoint"


def choose(running: Sequence[Server], majority: int) -> Server | None:
    """Pick the first server with the newest data; None without a majority or while one loads."""
    if len(running) < majority or any(server.data is None for server in running):
        return None
    return max(running, key=lambda server: server.data or (0, 0))
