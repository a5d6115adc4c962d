"""Ends with 1 when a program of this instance is silent.

alive.py SERVICE PROGRAM...   like: alive.py nova conductor scheduler

Nova, Cinder and Heat write down a sign of life of each every ten seconds. That the database or
RabbitMQ does not answer is not their fault, and checks of their own say it.
"""

from __future__ import annotations

import configparser
import signal
import socket
import sys
from collections.abc import Iterable, Mapping
from urllib.parse import parse_qsl, urlsplit

import pymysql

SILENT_SECONDS = 60  # as long as the services themselves take one for living
# Whoever asked has given up by then, but would leave this program running: on a host that has too
# much to do they would become more and more.
LIFE_SECONDS = 25
# Heat begins another line whenever it starts.
QUERY = """
SELECT `binary`, MIN(TIMESTAMPDIFF(SECOND, COALESCE(updated_at, created_at), UTC_TIMESTAMP()))
FROM {} WHERE deleted_at IS NULL AND SUBSTRING_INDEX(host, '@', 1) = %s GROUP BY `binary`
"""
TABLES = {"heat": "service"}


def silent(seconds: Mapping[str, int], programs: Iterable[str]) -> list[str]:
    """Those without a sign of life, by the seconds since the last one of each."""
    return [name for name in programs if seconds.get(name, sys.maxsize) > SILENT_SECONDS]


def ask(service: str) -> Mapping[str, int] | None:
    """The seconds since the last sign of each; None while what they need does not answer."""
    found = configparser.RawConfigParser(strict=False)
    found.read(f"/etc/{service}/{service}.conf")
    url = urlsplit(found["database"]["connection"])
    messages = urlsplit(found["DEFAULT"]["transport_url"])
    ca = dict(parse_qsl(url.query)).get("ssl_ca")
    try:
        socket.create_connection((messages.hostname, messages.port or 5672), timeout=5).close()
        with pymysql.connect(
            host=url.hostname, port=url.port or 3306, user=url.username,
            password=url.password or "", database=url.path.lstrip("/"), connect_timeout=5,
            read_timeout=5, ssl={"ca": ca} if ca else None,
        ) as connection, connection.cursor() as cursor:  # fmt: skip
            query = QUERY.format(TABLES.get(service, "services"))
            cursor.execute(query, (found["DEFAULT"]["host"],))
            return dict(cursor.fetchall())
    except (OSError, pymysql.Error):
        return None


def main(service: str, *programs: str) -> None:
    """The answer, for people and for Consul."""
    signal.alarm(LIFE_SECONDS)
    seconds = ask(service)
    wanted = [f"{service}-{name}" for name in programs]
    missing = [] if seconds is None else silent(seconds, wanted)
    if missing:
        sys.exit(f"no heartbeat for {SILENT_SECONDS} s: {', '.join(missing)}")
    sys.stdout.write(
        "the database or RabbitMQ is not responding\n" if seconds is None else "all alive\n"
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
