"""A minimal cloud manager: one status page for all clusters behind this host's tunnels.

Usage:
    sudo python3 manager.py [ADDRESS:PORT]        then open http://127.0.0.1:8000

It reads the list that `bob tunnel` keeps, and requests each cluster's Keystone version through the
public URL, as a user would. Deployed as the service `manager`, it runs on two hosts and records
when each cluster's status last changed.
"""

import html
import json
import os
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

CLUSTERS = Path("/var/lib/bob-tunnel/clusters.json")
SECONDS = 10

TABLE = """
CREATE TABLE IF NOT EXISTS answers
  (cluster VARCHAR(40) PRIMARY KEY, answer VARCHAR(200) NOT NULL, since DATETIME NOT NULL)
"""
# Update `since` first, while `answer` still has its old value.
REMEMBER = """
INSERT INTO answers VALUES (%s, LEFT(%s, 200), UTC_TIMESTAMP()) ON DUPLICATE KEY UPDATE
  since = IF(answer = VALUES(answer), since, UTC_TIMESTAMP()), answer = VALUES(answer)
"""


def ask(url: str) -> str:
    """Return a cluster's Keystone version, or the error from requesting it."""
    try:
        where = f"{url}/keystone/v3"  # `bob tunnel` writes only http and https URLs
        with urllib.request.urlopen(where, timeout=SECONDS) as answer:  # noqa: S310
            return f"Keystone {json.load(answer)['version']['id']}"
    except (OSError, ValueError, KeyError) as error:
        return f"no response: {error}"


def remember(answers: dict[str, str]) -> dict[str, str]:
    """Store each cluster's status and return when it last changed; empty without a database."""
    if "DB_HOST" not in os.environ:
        return {}
    import pymysql

    login = {name: os.environ[f"DB_{name.upper()}"] for name in ("host", "user", "password")}
    try:
        with pymysql.connect(
            **login, database=login["user"], autocommit=True, connect_timeout=SECONDS
        ) as connection:
            cursor = connection.cursor()
            cursor.execute(TABLE)
            cursor.executemany(REMEMBER, sorted(answers.items()))
            cursor.execute("SELECT cluster, since FROM answers")
            return {name: f"since {since} UTC" for name, since in cursor.fetchall()}
    except pymysql.Error as error:  # the database may be failing over
        return dict.fromkeys(answers, f"the database is not responding: {error}")


def page() -> str:
    """Render an HTML table of all clusters and their status."""
    clusters = json.loads(CLUSTERS.read_text()) if CLUSTERS.exists() else {}
    urls = {name: cluster["public"] for name, cluster in clusters.items()}
    with ThreadPoolExecutor() as pool:
        answers = dict(zip(urls, pool.map(ask, urls.values()), strict=True))
    since = remember(answers)
    rows = "".join(
        f'<tr><td><a href="{html.escape(urls[name])}">{html.escape(name)}</a>'
        f"<td>{html.escape(answer)}<td>{html.escape(since.get(name, ''))}"
        for name, answer in answers.items()
    )
    return f"<!doctype html><title>Clusters</title><table>{rows or '<tr><td>none'}</table>"


class Handler(BaseHTTPRequestHandler):
    """Serves the status page and a health check."""

    def do_GET(self) -> None:
        """Serve the page. `/health` queries no cluster: the page works even if they are down."""
        body = b"well" if self.path == "/health" else page().encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    address, _, port = (sys.argv[1] if len(sys.argv) > 1 else "127.0.0.1:8000").rpartition(":")
    ThreadingHTTPServer((address, int(port)), Handler).serve_forever()
