"""Keeps the in-process caches of all Keystone workers coherent, without a cache server.

A worker that changes something stores a new generation in Keystone's database before it responds.
Each request reads that one row, and empties the worker's cache if it differs. For changes that
bypass this, the whole cache is emptied after `LIFETIME` seconds. Entries are computed from each
other, so lifetimes of single entries would add up.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from sidecars.runtime.log import LOG

LIFETIME = 25.0  # with `token_cache_time` in jobs/shared/openstack.j2, under a minute
DATABASE_SECONDS = 3
READS = ("GET", "HEAD", "OPTIONS")
LOGINS = ("/v3/auth/tokens", "/v3/ec2tokens", "/v3/s3tokens")
NO_SUCH_TABLE = 1146
CREATE = "CREATE TABLE IF NOT EXISTS bob_cache (id INT PRIMARY KEY, generation CHAR(32))"


def is_change(method: str, path: str, status: int) -> bool:
    """Whether a request may have changed cached data. One that was refused has not."""
    login = method == "POST" and path.rstrip("/") in LOGINS
    return method not in READS and not login and not 400 <= status < 500


class Generation:
    """The shared row. It connects at first use, so after uwsgi has forked."""

    def __init__(self, url: str) -> None:
        self._url = urlsplit(url)
        self._connection: Any = None

    def read(self) -> object:
        """Return the current generation; one that equals no other if the database fails."""
        return self._execute("SELECT generation FROM bob_cache")

    def advance(self) -> None:
        """Store a new generation. It is random, because a restore could repeat a counter."""
        self._execute("REPLACE INTO bob_cache VALUES (1, %s)", secrets.token_hex(16))

    def _execute(self, query: str, *values: str) -> object:
        import pymysql

        try:
            self._connection = self._connection or pymysql.connect(**self._options())
            with self._connection.cursor() as cursor:
                try:
                    cursor.execute(query, values)
                except pymysql.ProgrammingError as error:
                    if error.args[0] != NO_SUCH_TABLE:
                        raise
                    cursor.execute(CREATE)
                    cursor.execute(query, values)
                return cursor.fetchall()
        except (OSError, pymysql.Error) as error:
            LOG.warning("bypassing the cache: %s", error)
            self._connection = None
            return object()

    def _options(self) -> dict[str, Any]:
        url = self._url
        ca = dict(parse_qsl(url.query)).get("ssl_ca")
        return {
            "host": url.hostname,
            "port": url.port or 3306,
            "user": url.username,
            "password": unquote(url.password or ""),
            "database": url.path.strip("/"),
            "ssl": {"ca": ca} if ca else None,
            "autocommit": True,
            **dict.fromkeys(("connect_timeout", "read_timeout", "write_timeout"), DATABASE_SECONDS),
        }


class Cache:
    """The cache of one single-threaded worker."""

    def __init__(self, now: Callable[[], float] = time.monotonic) -> None:
        self.entries: dict[str, object] = {}
        self._now = now
        self._generation: object = None
        self._expires = 0.0

    def validate(self, generation: object) -> None:
        """Empty it if it is too old, or of another generation."""
        if generation != self._generation or self._now() >= self._expires:
            self.entries.clear()
            self._generation, self._expires = generation, self._now() + LIFETIME

    def install(self) -> None:
        """Make it the store of all dogpile regions in memory. Call this before loading Keystone."""
        from dogpile.cache.backends.memory import MemoryBackend

        backend: Any = MemoryBackend
        create = backend.__init__
        backend.__init__ = lambda new, options: create(new, {**options, "cache_dict": self.entries})
