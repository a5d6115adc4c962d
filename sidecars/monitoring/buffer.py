"""The relay's write-ahead log: batches in SQLite, and a cursor for each store.

A batch is deleted once all stores have it. Past the limits it is also deleted while some lack it,
but never before one store has it. Those that lack it see `dropped` rise, and copy from a peer.
"""

from __future__ import annotations

import sqlite3
import threading
import uuid
import zlib
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sidecars.runtime.influx import has_room
from sidecars.runtime.log import LOG

SCHEMA = """
PRAGMA auto_vacuum = INCREMENTAL;
PRAGMA journal_mode = WAL;
PRAGMA journal_size_limit = 8388608;
CREATE TABLE IF NOT EXISTS batches (
    id INTEGER PRIMARY KEY AUTOINCREMENT, received REAL, db TEXT, policy TEXT, body BLOB);
CREATE TABLE IF NOT EXISTS cursors (store TEXT PRIMARY KEY, sent INTEGER, dropped INTEGER);
CREATE TABLE IF NOT EXISTS log (id TEXT, trimmed INTEGER);
"""
READ_BYTES = 2**19
HIGH_WATER = 0.8  # of the size limit; the rest is for writes until the next trim


class Full(OSError):
    """The buffer or its disk is full."""


@dataclass(frozen=True)
class Batch:
    """One accepted request."""

    id: int
    database: str
    policy: str
    lines: bytes


def _open(file: Path) -> sqlite3.Connection:
    db = sqlite3.connect(file, check_same_thread=False)
    try:
        db.executescript(SCHEMA)
        if db.execute("PRAGMA quick_check(1)").fetchone() == ("ok",):
            return db
    except sqlite3.OperationalError:  # locked, or the disk is full
        raise
    except sqlite3.DatabaseError:
        pass
    db.close()
    LOG.error("%s is corrupt, and is moved to %s.corrupt", file, file.name)
    file.replace(f"{file}.corrupt")
    return _open(file)


class Buffer:
    """A thread-safe, on-disk queue of batches.

    `limit` is in bytes. `id` changes whenever the buffer is lost and recreated.
    """

    def __init__(self, directory: Path, limit: int) -> None:
        self.limit = limit
        self._directory = directory
        self._changed = threading.Condition()
        self._db = _open(directory / "buffer.sqlite")
        with self._transaction(durable=True) as db:
            if not self._one("SELECT id FROM log"):
                db.execute("INSERT INTO log VALUES (?, 0)", (uuid.uuid4().hex,))
        self.id = str(self._one("SELECT id FROM log"))

    def append(self, database: str, policy: str, lines: bytes, now: float) -> None:
        """Append a batch and sync it to disk. Raises `Full`."""
        body = zlib.compress(lines, 1)
        if not has_room(self._directory):
            raise Full("the relay's disk is nearly full")
        with self._transaction(durable=True) as db:
            if self._size() + len(body) > self.limit:
                raise Full("the relay's buffer is full: no store accepts writes")
            db.execute(
                "INSERT INTO batches VALUES (NULL, ?, ?, ?, ?)", (now, database, policy, body)
            )
            self._changed.notify_all()

    def follow(self, stores: Collection[str]) -> None:
        """Keep cursors for exactly these stores. For a new one, trimmed data counts as dropped."""
        with self._transaction(durable=True) as db:
            known = {name for (name,) in db.execute("SELECT store FROM cursors")}
            for name in known - set(stores):
                db.execute("DELETE FROM cursors WHERE store = ?", (name,))
            for name in set(stores) - known:
                db.execute("INSERT INTO cursors SELECT ?, trimmed, trimmed FROM log", (name,))

    def pending(self, store: str, wait: float = 0.0) -> list[Batch]:
        """Return the oldest batches that a store lacks, waiting up to `wait` seconds for one."""
        with self._changed:
            return self._changed.wait_for(lambda: list(self._read(store)), wait)

    def acknowledge(self, store: str, batch: int) -> None:
        """Advance a store's cursor. Not synced to disk, as resending a batch is harmless."""
        with self._transaction(durable=False) as db:
            db.execute("UPDATE cursors SET sent = max(sent, ?) WHERE store = ?", (batch, store))

    def trim(self, older_than: float) -> None:
        """Delete the batches that all stores have, and enforce the age and size limits."""
        with self._transaction(durable=True) as db:
            slowest, fastest = db.execute("SELECT min(sent), max(sent) FROM cursors").fetchone()
            db.execute("DELETE FROM batches WHERE id <= ?", (slowest,))
            oldest = self._one("SELECT received FROM batches ORDER BY id LIMIT 1")
            over = oldest is not None and (
                oldest < older_than
                or self._size() > HIGH_WATER * self.limit
                or not has_room(self._directory)
            )
            if over and slowest != fastest:  # give up on the slowest only
                slowest = self._one("SELECT min(sent) FROM cursors WHERE sent > ?", slowest)
                last = {"last": slowest}
                db.execute("DELETE FROM batches WHERE id <= :last", last)
                db.execute(
                    "UPDATE cursors SET sent = :last, dropped = :last WHERE sent < :last", last
                )
            db.execute("UPDATE log SET trimmed = ? WHERE trimmed < ?", (slowest, slowest))
        with self._changed:
            self._db.executescript("PRAGMA incremental_vacuum")

    def status(self, now: float) -> dict[str, Any]:
        """Return the buffer's id and size, and each store's replication state.

        `lag` is the age in seconds of the oldest batch that a store lacks.
        """
        query = """SELECT store, dropped,
            (SELECT received FROM batches WHERE id > sent ORDER BY id LIMIT 1) FROM cursors"""
        with self._changed:
            stores = {
                store: {"dropped": dropped, "lag": 0.0 if oldest is None else now - oldest}
                for store, dropped, oldest in self._db.execute(query)
            }
            return {"id": self.id, "bytes": self._size(), "stores": stores}

    def _read(self, store: str) -> Iterator[Batch]:
        query = """SELECT id, db, policy, body FROM batches
            WHERE id > (SELECT sent FROM cursors WHERE store = ?) ORDER BY id"""
        size = 0
        with closing(self._db.execute(query, (store,))) as found:
            for number, database, policy, body in found:
                yield (batch := Batch(number, database, policy, zlib.decompress(body)))
                size += len(batch.lines)
                if size >= READ_BYTES:
                    return

    @contextmanager
    def _transaction(self, *, durable: bool) -> Iterator[sqlite3.Connection]:
        with self._changed, self._db:
            self._db.execute(f"PRAGMA synchronous = {'FULL' if durable else 'NORMAL'}")
            yield self._db

    def _size(self) -> int:
        pages = self._one("PRAGMA page_count") - self._one("PRAGMA freelist_count")
        return int(pages * self._one("PRAGMA page_size"))

    def _one(self, query: str, *values: object) -> Any:
        found = self._db.execute(query, values).fetchall()
        return found[0][0] if found else None
