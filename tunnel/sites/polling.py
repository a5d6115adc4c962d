"""Reads each site through its tunnel, in a thread of its own, and keeps the last summary."""

from __future__ import annotations

import json
import socket
import threading
import time
from contextlib import closing, suppress
from dataclasses import replace
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from sidecars.runtime.files import write_if_changed
from tunnel.clusters import Cluster, Clusters
from tunnel.sites import model
from tunnel.sites.model import Site

# A poll wakes the site's console, so it is rare while nobody looks.
VIEWED_SECONDS, IDLE_SECONDS, ANSWER_SECONDS = 15.0, 300.0, 40.0
LARGEST = 16 * 2**20
CACHE = "sites"
REVOKED = HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND


def fetch(cluster: Cluster) -> bytes:
    """Read a site's summary within `ANSWER_SECONDS`. Raises `ValueError` with the reason."""
    headers = {
        "Host": cluster.console_host,
        "Authorization": f"Bearer {cluster.token}",
        "X-Forwarded-Proto": "https",
    }

    def cut(connection: socket.socket) -> None:
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)

    try:
        with closing(HTTPConnection("127.0.0.1", cluster.port, timeout=ANSWER_SECONDS)) as link:
            link.request("GET", "/api/v1/site", headers=headers)
            (limit := threading.Timer(ANSWER_SECONDS, cut, [link.sock])).start()
            try:
                response = link.getresponse()
                body = response.read(LARGEST)
            finally:
                limit.cancel()
    except ConnectionRefusedError:
        raise ValueError("its tunnel is down") from None
    except (OSError, HTTPException):
        raise ValueError("it is not responding") from None
    if response.status in REVOKED:
        raise ValueError("it rejects the token; there, run: bob tunnel share")
    if response.status != HTTPStatus.OK:
        raise ValueError(f"its console returned the status {response.status}")
    return body


def _summary(body: bytes) -> model.Summary:
    try:
        return model.parse(json.loads(body))
    except (ValueError, RecursionError):
        raise ValueError("its response is not a summary") from None


class Poller:
    """Holds one site's latest state."""

    def __init__(self, name: str, cluster: Cluster, file: Path) -> None:
        self.cluster, self.site = cluster, Site(name, cluster.console, bool(cluster.token))
        self.file, self._ended = file, float("-inf")
        if cluster.token:
            with suppress(OSError, ValueError):
                summary = _summary(file.read_bytes())
                self.site = replace(self.site, summary=summary, read=file.stat().st_mtime)

    def start_if_due(self, interval: float) -> None:
        """Poll in the background, unless a poll is running or has ended within `interval`."""
        if self.cluster.token and time.monotonic() - self._ended >= interval:
            self._ended = float("inf")
            threading.Thread(target=self._poll, daemon=True).start()

    def _poll(self) -> None:
        try:
            summary = _summary(body := fetch(self.cluster))
            self.site = replace(self.site, summary=summary, read=time.time(), error="")
            with suppress(OSError):  # only a cache, for the next start
                write_if_changed(self.file, body.decode(errors="replace"), 0o600)
                self.file.touch()
        except ValueError as error:
            self.site = replace(self.site, error=str(error))
        finally:
            self._ended = time.monotonic()


class Estate:
    """All sites of a manager."""

    def __init__(self, folder: Path) -> None:
        self._cache = folder / CACHE
        self._cache.mkdir(0o700, exist_ok=True)
        self._pollers: dict[str, Poller] = {}
        self._viewed = float("-inf")

    def sites(self) -> list[Site]:
        """Return the sites at once, and poll more often for a while."""
        self._viewed = time.monotonic()
        return [each.site for each in self._pollers.values()]

    def follow(self, known: Clusters) -> None:
        """Start the polls that are due, and forget the clusters that were removed."""
        kept = {
            name: each for name, each in self._pollers.items() if known.get(name) == each.cluster
        }
        self._pollers = {
            name: kept.get(name) or Poller(name, cluster, self._cache / f"{name}.json")
            for name, cluster in sorted(known.items())
        }
        for file in self._cache.glob("*.json"):
            if file.stem not in known or not known[file.stem].token:
                file.unlink(missing_ok=True)
        viewed = time.monotonic() - self._viewed < 4 * VIEWED_SECONDS
        for each in self._pollers.values():
            each.start_if_due(VIEWED_SECONDS if viewed else IDLE_SECONDS)
