"""Checks the heartbeats that the workers of Nova, Cinder and Heat write to their database.

    alive.py --listen HOST:PORT SERVICE WORKER...   answers HTTP checks
    alive.py SERVICE WORKER...                      one script check, for operators' own jobs

For example: alive.py nova conductor scheduler. A worker is not blamed for an outage of the database
or of RabbitMQ, which have their own checks.
"""

from __future__ import annotations

import configparser
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from math import inf
from urllib.parse import parse_qsl, urlsplit

import pymysql

from sidecars.runtime.health import answer_checks

SILENT_SECONDS = 60  # OpenStack's `service_down_time`
PASSED_SECONDS = 15.0  # a passing result is reused for this long
SCRIPT_SECONDS = 25  # Nomad would leave a script running after its timeout
TIMEOUT = 5
CRITICAL = 2  # for Consul, exit code 1 is only a warning
OK, UNAVAILABLE = 200, 503
# Heat adds a row at each start.
QUERY = """
SELECT `binary`, MIN(TIMESTAMPDIFF(SECOND, COALESCE(updated_at, created_at), UTC_TIMESTAMP()))
FROM {} WHERE deleted_at IS NULL AND SUBSTRING_INDEX(host, '@', 1) = %s GROUP BY `binary`
"""
TABLES = {"heat": "service"}

Result = tuple[int, str]


def silent(seconds: Mapping[str, int], programs: Iterable[str]) -> list[str]:
    """Return the workers without a recent heartbeat, given the age of each one's last."""
    return [name for name in programs if seconds.get(name, sys.maxsize) > SILENT_SECONDS]


def ages(service: str, config: configparser.RawConfigParser) -> Mapping[str, int]:
    """Read the age of each worker's last heartbeat."""
    url = urlsplit(config["database"]["connection"])
    ca = dict(parse_qsl(url.query)).get("ssl_ca")
    with (
        pymysql.connect(
            host=url.hostname,
            port=url.port or 3306,
            user=url.username,
            password=url.password or "",
            database=url.path.lstrip("/"),
            connect_timeout=TIMEOUT,
            read_timeout=TIMEOUT,
            ssl={"ca": ca} if ca else None,
        ) as connection,
        connection.cursor() as cursor,
    ):
        cursor.execute(QUERY.format(TABLES.get(service, "services")), (config["DEFAULT"]["host"],))
        return dict(cursor.fetchall())


def check(service: str, workers: Sequence[str], config: configparser.RawConfigParser) -> Result:
    """Check the workers once; return an HTTP status and the reason."""
    broker = urlsplit(config["DEFAULT"]["transport_url"])
    try:
        missing = silent(ages(service, config), (f"{service}-{name}" for name in workers))
        if not missing:
            return OK, "all alive"
        socket.create_connection((broker.hostname, broker.port or 5672), TIMEOUT).close()
    except (OSError, pymysql.Error):
        return OK, "the database or RabbitMQ is not responding"
    return UNAVAILABLE, f"no heartbeat for {SILENT_SECONDS} s: {', '.join(missing)}"


class CachedCheck:
    """Caches a passing result. Failures are not cached, so that a start is noticed quickly."""

    def __init__(self, run: Callable[[], Result], now: Callable[[], float] = time.monotonic):
        self._run, self._now = run, now
        self._result, self._expires = (UNAVAILABLE, "starting"), -inf
        self._running = threading.Lock()

    def __call__(self, path: str) -> Result:
        if self._now() >= self._expires and self._running.acquire(blocking=False):
            try:
                self._result = self._run()
                self._expires = self._now() + PASSED_SECONDS * (self._result[0] == OK)
            finally:
                self._running.release()
        return self._result


def main(*words: str) -> None:
    """Serve the check, or run it once."""
    address = words[1] if words[0] == "--listen" else ""
    service, *workers = words[2:] if address else words
    config = configparser.RawConfigParser(strict=False)
    config.read(f"/etc/{service}/{service}.conf")
    run = partial(check, service, workers, config)
    if address:
        answer_checks(address, CachedCheck(run))
        threading.Event().wait()
    signal.alarm(SCRIPT_SECONDS)
    status, reason = run()
    sys.stdout.write(f"{reason}\n")
    sys.exit(0 if status == OK else CRITICAL)


if __name__ == "__main__":
    main(*sys.argv[1:])
