"""Who did what in the web console."""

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
    """Its `id` is a ULID, which holds the time."""

    id: str
    user: str
    title: str
    command: str
    project: str = ""
    vm: str = ""
    operation: str = ""
    log: tuple[str, ...] = ()


def add(consul: Consul, entry: Entry) -> None:
    """The journal keeps what Consul drops."""
    consul.kv.put(AUDIT + entry.id, codec.dump(entry))
    logs.get().info("action", id=entry.id, user=entry.user, title=entry.title, line=entry.command)
    for old in consul.kv.keys(AUDIT)[:-KEPT]:
        consul.kv.delete(old)


def link(consul: Consul, ident: str, operation: str) -> None:
    """Name the operation that carries it out."""
    documents.edit(consul, AUDIT + ident, lambda known: known.update(operation=operation))


def set_log(consul: Consul, ident: str, lines: Sequence[str]) -> None:
    """Keeps the last lines."""
    log = [line[:LINE_LENGTH] for line in lines[-LOG_LINES:]]
    documents.edit(consul, AUDIT + ident, lambda known: known.update(log=log))


def read_all(consul: Consul, ident: str = "") -> list[Entry]:
    """Oldest first; or only the one of an id."""
    return list(codec.Shelf(Entry, AUDIT).read(consul.kv.list(AUDIT + ident)).values())
