"""Naming and placement of database backups."""

from __future__ import annotations

from collections.abc import Collection
from datetime import UTC, datetime

from ulid import ULID

from bob import units
from bob.database.state import Database
from bob.durations import timestamp
from bob.errors import PreflightRefused
from bob.state.backups import Backups
from galera_bootstrap.decide import LEAST_ROOM
from galera_bootstrap.facts import Server


def name_of(operation: str) -> str:
    """Return the name of an operation's backup: the UTC time of the request."""
    return ULID.from_str(operation).datetime.astimezone(UTC).strftime("%Y%m%d-%H%M%S")


def time_of(backup: str) -> float:
    """Return the Unix time encoded in a backup's name."""
    return datetime.strptime(backup, "%Y%m%d-%H%M%S").replace(tzinfo=UTC).timestamp()


def told(backup: str) -> str:
    """Format a backup's time for display."""
    return timestamp(time_of(backup), seconds=False)


def choose(database: Database, ready: Collection[str], known: Backups) -> tuple[str, str]:
    """Choose the node to back up from and the node that stores the backup.

    Both avoid the writer where possible. To spread backups, the next one goes to the node whose
    latest backup is oldest. Raises `PreflightRefused` if there is no suitable pair.
    """
    now = database.now
    sources = [name for name in now.those(Server.PRIMARY) if name in ready]
    if not sources:
        raise PreflightRefused("no database server is healthy", cure="See why: bob db status")
    members = [name for name in database.members if name in ready]
    size = max(now.nodes[name].size for name in sources)
    # Space for the backup and for the test restore that verifies it.
    need = 2 * size + 2 * LEAST_ROOM
    keepers = [
        name
        for name in (members if len(members) > 1 else ready)
        if name not in now.nodes or now.nodes[name].free >= need
    ]
    if not keepers:
        raise PreflightRefused(
            f"no node has enough disk space for a backup: {units.decimal(need)} must be free",
            cure="Free some disk space, or add a disk. For the sizes: bob db status",
        )
    newest = {each.node: each.made for each in known.backups}

    def cost(pair: tuple[str, str]) -> tuple[bool, bool, bool, float, str, str]:
        source, keeper = pair
        return (
            keeper == source,
            source == database.writer,
            keeper == database.writer,
            newest.get(keeper, 0.0),
            *pair,
        )

    return min(((source, keeper) for source in sources for keeper in keepers), key=cost)
