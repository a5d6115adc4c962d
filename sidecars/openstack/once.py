"""Runs commands once per database, however many instances start at the same time.

    once.py STEP COMMAND...
    once.py --empty FILE SECTION

The login comes from DB_HOST, DB_PORT, DB_USER and DB_PASSWORD, and the server's CA for TLS from
DB_CA. DB_MORE lists databases that the commands need besides the one named after the user.

Both the lock and the record of completed steps live in the database, so the lock is released when
its holder dies and the record disappears with the data. A completed step is not repeated. A new
release is a new step, and so is a new value of ONCE_FOR, such as a password that the commands set.

Schema changes cannot be rolled back, so an interrupted one could never be completed. If the very
first attempt is interrupted, its tables are therefore dropped and the commands rerun with AGAIN
set. They must then empty other accounts' databases themselves with `--empty`, which uses the
`connection` option in SECTION of FILE.
"""

from __future__ import annotations

import configparser
import hashlib
import os
import subprocess
import sys
import time
from urllib.parse import unquote, urlsplit

import pymysql

WAIT_SECONDS = 120
LOCK_SECONDS = 300
ROUNDS = 100_000  # PBKDF2 rounds, so that a step's name does not help to guess a password
PING_SECONDS = 2
FIRST = "first attempt"  # marks a database that no service has used yet


def connect(host: str, port: int, user: str, password: str, name: str) -> pymysql.Connection:
    """Connect to the database, retrying for up to `WAIT_SECONDS`."""
    deadline = time.monotonic() + WAIT_SECONDS
    while True:
        try:
            return pymysql.connect(
                host=host,
                port=port,
                user=user,
                password=password,
                database=name,
                autocommit=True,
                ssl={"ca": ca} if (ca := os.environ.get("DB_CA")) else None,
            )
        except pymysql.OperationalError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def tables(cursor: pymysql.cursors.Cursor) -> list[str]:
    """List all tables except `bob_once`."""
    cursor.execute("SHOW FULL TABLES WHERE Table_type = 'BASE TABLE'")
    return [row[0] for row in cursor.fetchall() if row[0] != "bob_once"]


def empty(cursor: pymysql.cursors.Cursor) -> None:
    """Drop all tables except `bob_once`."""
    cursor.execute("SET SESSION foreign_key_checks = 0")
    for name in tables(cursor):
        cursor.execute(f"DROP TABLE `{name}`")


def run(command: str, connection: pymysql.Connection, **more: str) -> None:
    """Run a shell command, and exit if it fails.

    The command is killed if the connection is lost, because the next lock holder starts over.
    """
    process = subprocess.Popen(["/bin/sh", "-ec", command], env={**os.environ, **more})
    while True:
        try:
            if code := process.wait(PING_SECONDS):
                sys.exit(code)
            return
        except subprocess.TimeoutExpired:
            try:
                connection.ping(reconnect=False)
            except pymysql.Error:
                process.kill()
                sys.exit("lost the database connection that holds the lock")


def empty_other(file: str, section: str) -> None:
    """Drop all tables of the database that a configuration file names."""
    parser = configparser.ConfigParser(strict=False, interpolation=None)
    parser.read(file)
    url = urlsplit(parser[section]["connection"])
    account = (url.username or "", unquote(url.password or ""), url.path.strip("/"))
    with connect(url.hostname or "", url.port or 3306, *account).cursor() as cursor:
        empty(cursor)


def lock(cursor: pymysql.cursors.Cursor, name: str) -> None:
    """Hold a lock until the connection closes."""
    cursor.execute("SET SESSION wait_timeout = 3600")
    cursor.execute(
        "CREATE TABLE IF NOT EXISTS bob_once"
        " (step VARCHAR(64) PRIMARY KEY, at TIMESTAMP DEFAULT CURRENT_TIMESTAMP)"
    )
    cursor.execute("SELECT GET_LOCK(%s, %s)", (name, LOCK_SECONDS))
    if cursor.fetchone()[0] != 1:
        sys.exit(f"another instance holds the lock {name}; gave up after {LOCK_SECONDS} s")


def prepare(cursor: pymysql.cursors.Cursor) -> bool:
    """Create the `DB_MORE` databases. Return True if an interrupted first attempt was wiped."""
    more = os.environ.get("DB_MORE", "").split()
    cursor.execute("SELECT at FROM bob_once WHERE step = %s", (FIRST,))
    again = bool(cursor.fetchone())
    if again:
        sys.stdout.write("the first attempt was interrupted; starting over\n")
        empty(cursor)
        for name in more:
            cursor.execute(f"DROP DATABASE IF EXISTS `{name}`")
    elif not tables(cursor):
        cursor.execute("INSERT INTO bob_once (step) VALUES (%s)", (FIRST,))
    for name in more:
        cursor.execute(f"CREATE DATABASE IF NOT EXISTS `{name}` CHARACTER SET utf8mb3")
    return again


def main(name: str, *commands: str) -> None:
    """Run the commands unless this step is done."""
    step = name
    if value := os.environ.get("ONCE_FOR"):
        digest = hashlib.pbkdf2_hmac("sha256", value.encode(), name.encode(), ROUNDS)
        step = f"{name}-{digest.hex()[:16]}"
    user = os.environ["DB_USER"]
    connection = connect(
        os.environ["DB_HOST"], int(os.environ["DB_PORT"]), user, os.environ["DB_PASSWORD"], user
    )
    with connection.cursor() as cursor:
        lock(cursor, f"bob_once_{user}")
        cursor.execute("SELECT at FROM bob_once WHERE step = %s", (step,))
        if done := cursor.fetchone():
            sys.stdout.write(f"{step} was done at {done[0]}\n")
            return
        if value:  # so that reverting to an earlier value reruns the step
            cursor.execute("DELETE FROM bob_once WHERE step LIKE %s", (f"{name}-%",))
        again = prepare(cursor)
        for command in commands:
            run(command, connection, AGAIN="yes" if again else "")
        connection.ping(reconnect=False)
        # In this order, so that an interruption cannot cause a complete database to be emptied.
        cursor.execute("DELETE FROM bob_once WHERE step = %s", (FIRST,))
        cursor.execute("INSERT INTO bob_once (step) VALUES (%s)", (step,))


if __name__ == "__main__":
    if sys.argv[1] == "--empty":
        empty_other(*sys.argv[2:])
    else:
        main(*sys.argv[1:])
