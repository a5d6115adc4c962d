"""Serves the page on a Unix socket, behind the manager's HAProxy.

Usage: `python3 -m tunnel.sites.server FOLDER`
"""

from __future__ import annotations

import json
import re
import sys
import time
from collections.abc import Sequence
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from itertools import islice
from pathlib import Path
from socketserver import ThreadingUnixStreamServer
from typing import Any
from urllib.parse import parse_qs

from tunnel import kept
from tunnel.configs import HOST_KEY, SITES_SOCKET
from tunnel.sites import logins, model, page
from tunnel.sites.model import Site
from tunnel.sites.polling import Estate

API, COOKIE = "/api/v1/sites", "__Host-bob-sites"
MOST_FOUND, LONGEST_SEARCH = 200, 200
STATIC = {"/sites.css": "text/css", "/sites.js": "text/javascript"}
HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cache-Control": "no-store",
}


def view(sites: Sequence[Site], words: str, now: float) -> dict[str, Any]:
    """Describe the sites, the worst first, and the first VMs that match a search."""
    found = list(islice(model.search(sites, words), MOST_FOUND + 1)) if words else []
    rows = sorted((each.row(now) for each in sites), key=lambda e: model.LEVELS.index(e["level"]))
    vms = [
        {
            **vm._asdict(),
            "site": at.name,
            "console": at.console,
            "stale": at.level(now) == model.STALE,
        }
        for at, vm in found[:MOST_FOUND]
    ]
    return {"sites": rows, "vms": vms, "more": len(found) > MOST_FOUND}


class Server(ThreadingUnixStreamServer):
    """The page's server. Its loop also starts the polls."""

    daemon_threads, request_queue_size = True, 128

    def __init__(self, folder: Path) -> None:
        self.estate, self.key = Estate(folder), (folder / HOST_KEY).read_text(encoding="utf-8")
        self._folder, self._due = folder, 0.0
        self._spent: dict[str, object] = {}
        self.service_actions()
        (folder / SITES_SOCKET).unlink(missing_ok=True)
        super().__init__(str(folder / SITES_SOCKET), Handler)

    def service_actions(self) -> None:
        if time.monotonic() >= self._due:
            self._due = time.monotonic() + 1
            self.estate.follow(kept.clusters(self._folder))

    def redeem(self, code: str) -> bool:
        """Return whether a link is valid, and this process has not seen it before."""
        is_valid, mark = logins.is_valid(self.key, logins.LINK, code, time.time()), object()
        return is_valid and self._spent.setdefault(code, mark) is mark


class Handler(BaseHTTPRequestHandler):
    """One request."""

    server: Server
    timeout = 10

    def do_GET(self) -> None:
        (path, _, query), now = self.path.partition("?"), time.time()
        words = parse_qs(query).get("q", [""])[0].strip()
        if path in STATIC:
            file = Path(__file__).with_name(path[1:])
            self._send(HTTPStatus.OK, file.read_text(encoding="utf-8"), STATIC[path])
        elif not self._is_logged_in(now):
            self._send(HTTPStatus.UNAUTHORIZED, page.login(), "text/html")
        elif len(words) > LONGEST_SEARCH:
            self._send(HTTPStatus.BAD_REQUEST, f"A search has up to {LONGEST_SEARCH} characters.")
        elif path == API:
            found = view(self.server.estate.sites(), words, now)
            self._send(HTTPStatus.OK, json.dumps(found), "application/json")
        elif path == "/":
            found = view(self.server.estate.sites(), words, now)
            self._send(HTTPStatus.OK, page.sites(found, words, now), "text/html")
        else:
            self._send(HTTPStatus.NOT_FOUND, "There is no such page.")

    def do_POST(self) -> None:
        if self.path != "/login" or not self.server.redeem(self.headers.get("X-Code", "")):
            self._send(HTTPStatus.UNAUTHORIZED, "This link is invalid, used or expired.")
            return
        session = logins.issue(self.server.key, logins.SESSION, time.time())
        cookie = f"{COOKIE}={session}; Path=/; Secure; HttpOnly; SameSite=Lax"
        self._send(HTTPStatus.OK, "", cookie=cookie)

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing: HAProxy logs the failures."""

    def _is_logged_in(self, now: float) -> bool:
        codes = re.findall(rf"(?:^|; *){COOKIE}=([^;]*)", self.headers.get("Cookie", ""))
        return any(logins.is_valid(self.server.key, logins.SESSION, each, now) for each in codes)

    def _send(self, status: int, text: str, kind: str = "text/plain", cookie: str = "") -> None:
        body = text.encode()
        own = {"Content-Type": f"{kind}; charset=utf-8", "Content-Length": str(len(body))}
        self.send_response_only(status)
        for name, value in (HEADERS | own | ({"Set-Cookie": cookie} if cookie else {})).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    Server(Path(sys.argv[1])).serve_forever(poll_interval=1)
