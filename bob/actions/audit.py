"""The audit log of the web console."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from bob import logs
from bob.clients.consul import Consul
from bob.daemon import codec
from bob.keys import AUDIT
from bob.monitoring import documents

KEPT, LOG_LINES, LINE_LENGTH = 500, 30, 300


@dataclass(frozen=True)
class Entry:
    """One audited action. `id` is a ULID, so it includes the timestamp."""

    id: str
    user: str
    title: str
    command: str
    project: str = ""
    vm: str = ""
    operation: str = ""
    log: tuple[str, ...] = ()


def add(consul: Consul, entry: Entry) -> None:
    """Record an entry in Consul, which keeps only the newest, and in the systemd journal."""
    consul.kv.put(AUDIT + entry.id, codec.dump(entry))
    logs.get().info("action", id=entry.id, user=entry.user, title=entry.title, line=entry.command)
    for old in consul.kv.keys(AUDIT)[:-KEPT]:
        consul.kv.delete(old)


def link(consul: Consul, ident: str, operation: str) -> None:
    """Link an entry to the operation that carries out its action."""
    documents.edit(consul, AUDIT + ident, lambda known: known.update(operation=operation))


def set_log(consul: Consul, ident: str, lines: Sequence[str]) -> None:
    """Store the last lines of an action's output in its entry."""
    log = [line[:LINE_LENGTH] for line in lines[-LOG_LINES:]]
    documents.edit(consul, AUDIT + ident, lambda known: known.update(log=log))


def read_all(consul: Consul, ident: str = "") -> list[Entry]:
    """Return all entries, oldest first, or only the one with the id `ident`."""
    return list(codec.Shelf(Entry, AUDIT).read(consul.kv.list(AUDIT + ident)).values())
