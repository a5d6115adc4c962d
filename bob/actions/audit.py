"""The audit log of the web console, and of operators' commands on VMs."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace

from bob import logs
from bob.clients.consul import Consul
from bob.daemon import codec
from bob.errors import BobError, UsageError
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
    error: str = ""
    """Why a command failed. An operation has its error in its own record."""


def add(consul: Consul, entry: Entry) -> None:
    """Record an entry in Consul, which keeps only the newest, and in the systemd journal."""
    consul.kv.put(AUDIT + entry.id, codec.dump(entry))
    logs.get().info("action", id=entry.id, user=entry.user, title=entry.title, line=entry.command)
    for old in consul.kv.keys(AUDIT)[:-KEPT]:
        consul.kv.delete(old)


@contextmanager
def recording(consul: Consul, entry: Entry) -> Iterator[None]:
    """Record an entry before the block runs, and add the error if it fails."""
    add(consul, entry)
    try:
        yield
    except BaseException as error:
        # Members can read this, and other errors may name internal addresses.
        reason = str(error) if isinstance(error, UsageError) else "it failed or was interrupted"
        with suppress(BobError):
            consul.kv.put(AUDIT + entry.id, codec.dump(replace(entry, error=reason[:LINE_LENGTH])))
        raise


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
