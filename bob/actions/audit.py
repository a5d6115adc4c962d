"""The audit log of the web console, and of operators' commands on VMs."""

from __future__ import annotations

import json
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass

from bob import logs
from bob.clients.consul import Consul, KvEntry
from bob.daemon import codec
from bob.errors import BobError, UsageError
from bob.keys import AUDIT, AUDIT_ARCHIVE
from bob.monitoring import documents

KEPT, LOG_LINES, LINE_LENGTH = 500, 30, 300
BATCH, BATCHES = 50, 2000  # the archive's entries per key, and its keys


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
    """Why it failed. An operation on hosts or services has its error in its own record."""


def add(consul: Consul, entry: Entry, prefix: str = AUDIT) -> None:
    """Record an entry in Consul and in the systemd journal, and archive the oldest."""
    consul.kv.put(prefix + entry.id, codec.dump(entry))
    logs.get().info("action", id=entry.id, user=entry.user, title=entry.title, line=entry.command)
    if len(consul.kv.keys(prefix)) >= KEPT + BATCH:
        _archive(consul, consul.kv.list(prefix)[:BATCH])


def _archive(consul: Consul, oldest: Sequence[KvEntry]) -> None:
    txn, lines = consul.txn(), []
    for each in oldest:
        txn.check_index(each.key, each.modify_index).delete(each.key)
        lines.append(json.dumps(each.json() | {"log": []}).encode())
    txn.set(AUDIT_ARCHIVE + oldest[-1].key.rpartition("/")[2], zlib.compress(b"\n".join(lines)))
    if txn.commit().ok:
        for key in consul.kv.keys(AUDIT_ARCHIVE)[:-BATCHES]:
            consul.kv.delete(key)


@contextmanager
def recording(consul: Consul, entry: Entry) -> Iterator[None]:
    """Record an entry before the block runs, and add the error if it fails."""
    add(consul, entry)
    try:
        yield
    except BaseException as error:
        # Members can read this, and other errors may name internal addresses.
        reason = str(error) if isinstance(error, UsageError) else "it failed or was interrupted"
        set_error(consul, entry.id, reason)
        raise


def link(consul: Consul, ident: str, operation: str) -> None:
    """Link an entry to the operation that carries out its action."""
    documents.edit(consul, AUDIT + ident, lambda known: known.update(operation=operation))


def set_log(consul: Consul, ident: str, lines: Sequence[str]) -> None:
    """Store the last lines of an action's output in its entry."""
    log = [line[:LINE_LENGTH] for line in lines[-LOG_LINES:]]
    documents.edit(consul, AUDIT + ident, lambda known: known.update(log=log))


def set_error(consul: Consul, ident: str, reason: str) -> None:
    """Store why an action failed, if Consul responds."""
    with suppress(BobError):
        documents.edit(
            consul, AUDIT + ident, lambda known: known.update(error=reason[:LINE_LENGTH])
        )


def read_all(consul: Consul, ident: str = "") -> list[Entry]:
    """Return all entries, oldest first, or only the one with the id `ident`."""
    return list(codec.Shelf(Entry, AUDIT).read(consul.kv.list(AUDIT + ident)).values())
