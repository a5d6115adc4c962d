"""Keeps the in-process caches of all Keystone workers coherent, without a cache server.

A worker that changes something stores a new generation in Keystone's database before it responds.
Each request reads that one row, and empties the worker's cache if it differs. Changes that bypass
this show in the checksums of the tables, which are compared every `CHECK_SECONDS`.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qsl, unquote, urlsplit

from sidecars.runtime.log import LOG

CHECK_SECONDS = 25.0  # with `token_cache_time` in jobs/shared/openstack.j2, under a minute
MAX_ENTRIES = 5000  # dogpile never evicts, and a token takes a few kB
DATABASE_SECONDS = 3
READS = ("GET", "HEAD", "OPTIONS")
LOGINS = ("/v3/auth/tokens", "/v3/ec2tokens", "/v3/s3tokens")
NO_SUCH_TABLE = 1146
CREATE = "CREATE TABLE IF NOT EXISTS bob_cache (id INT PRIMARY KEY, generation CHAR(32))"


def is_change(method: str, path: str, status: int) -> bool:
    """Return whether a request may have changed cached data. A rejected one cannot have."""
    login = method == "POST" and path.rstrip("/") in LOGINS
    return method not in READS and not login and not 400 <= status < 500


class Generation:
    """The generation row shared by all workers. Connects lazily, after uwsgi has forked."""

    def __init__(self, url: str) -> None:
        self._url = urlsplit(url)
        self._connection: Any = None

    def read(self) -> object:
        """Return the current generation, or a unique value if the database fails."""
        return self._execute("SELECT generation FROM bob_cache")

    def advance(self) -> None:
        """Store a new generation. It is random, because a restore could repeat a counter."""
        self._execute("REPLACE INTO bob_cache VALUES (1, %s)", secrets.token_hex(16))

    def has_directories(self) -> bool:
        """Return whether a domain has a configuration of its own. False if the database fails."""
        return self._execute("SELECT 1 FROM whitelisted_config LIMIT 1") == ((1,),)

    def checksums(self) -> object:
        """Return the checksums of all tables, or a unique value if the database fails."""
        tables = self._execute("SHOW TABLES")
        if not isinstance(tables, tuple):
            return object()
        return self._execute("CHECKSUM TABLE " + ", ".join(f"`{name}`" for (name,) in tables))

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
        self._fingerprint: object = None
        self._due = 0.0

    def validate(self, generation: object, fingerprint: Callable[[], object]) -> None:
        """Clear the cache if it is stale or too large. `fingerprint` covers all cacheable data."""
        known = self._generation, self._fingerprint
        self._generation = generation
        if (now := self._now()) >= self._due:
            self._fingerprint, self._due = fingerprint(), now + CHECK_SECONDS
        if known != (self._generation, self._fingerprint) or len(self.entries) > MAX_ENTRIES:
            self.entries.clear()

    def install(self) -> None:
        """Back all in-memory dogpile regions with this cache. Call before loading Keystone."""
        from dogpile.cache.backends.memory import MemoryBackend

        backend: Any = MemoryBackend
        create = backend.__init__
        backend.__init__ = lambda new, options: create(new, {**options, "cache_dict": self.entries})
