"""A client for the local Consul agent: KV, locks, sessions and blocking queries."""

from __future__ import annotations

import base64
import json
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from typing import Any
from urllib.parse import urlsplit

AGENT = "http://127.0.0.1:8500"
CALL_SECONDS = 5.0
RENEW_SECONDS = 2.0
WATCH_SECONDS = 60


class Unreachable(Exception):
    """Consul did not respond, or returned an error such as having no leader."""


@dataclass(frozen=True)
class Entry:
    """A KV entry's value, and its modify index for check-and-set."""

    value: bytes
    index: int


class Consul:
    """A Consul client for the keys under one prefix. Every call has a timeout.

    Each thread reuses its connection, because sidecars poll every second and connecting costs more
    than a request.
    """

    def __init__(self, address: str, token: Callable[[], str], prefix: str) -> None:
        self._address = urlsplit(address).netloc
        self._token = token
        self._prefix = prefix
        self._kept = threading.local()

    def call(self, method: str, path: str, body: bytes | Mapping[str, Any] | None = None) -> Any:
        """Send a request and return its JSON, or None if empty or 404. Raises `Unreachable`."""
        try:
            data = json.dumps(body).encode() if isinstance(body, Mapping) else body
            status, content = self._ask(method, f"/v1/{path}", data)
            if status == 404:
                return None
            if status < 300:
                return json.loads(content) if content else None
        except (OSError, ValueError, HTTPException) as error:
            raise Unreachable(f"{method} {path}: {error}") from None
        said = content[:300].decode(errors="replace").strip()
        raise Unreachable(f"{method} {path}: {status} {said}")

    def _ask(self, method: str, path: str, body: bytes | None) -> tuple[int, bytes]:
        known = getattr(self._kept, "way", None)
        way = known or HTTPConnection(self._address, timeout=CALL_SECONDS)
        self._kept.way = None
        try:
            way.request(method, path, body, {"X-Consul-Token": self._token()})
            answer = way.getresponse()
            content = answer.read()
        except BaseException as error:
            way.close()
            if known and method == "GET" and isinstance(error, ConnectionError):
                return self._ask(method, path, body)  # the agent has restarted
            raise
        self._kept.way = way
        return answer.status, content

    def read(self) -> dict[str, Entry]:
        """Return all entries under the prefix, by relative key, using a consistent read."""
        found = self.call("GET", f"kv/{self._prefix}?recurse=true&consistent=true") or []
        return {
            one["Key"].removeprefix(self._prefix): Entry(
                base64.b64decode(one["Value"] or ""), one["ModifyIndex"]
            )
            for one in found
        }

    def watch(self, changed: threading.Event) -> None:
        """Start a thread that sets `changed` on any change under the prefix, or on an error."""
        threading.Thread(target=self._watch, args=(changed,), daemon=True).start()

    def _watch(self, changed: threading.Event) -> None:
        index = 0
        while True:
            before = index
            try:
                _, index = self.block(f"kv/{self._prefix}?keys", before)
            except Unreachable:
                index = 0
            if not index or index != before:
                changed.set()
            time.sleep(0.2 if index else 1.0)

    def block(self, query: str, index: int, seconds: int = WATCH_SECONDS) -> tuple[Any, int]:
        """Run a blocking query and return the response and its index. Raises `Unreachable`."""
        path = f"/v1/{query}&index={index}&wait={seconds}s"
        try:
            # Allow for Consul's jitter, and for a busy agent responding late.
            with closing(HTTPConnection(self._address, timeout=1.5 * seconds)) as connection:
                connection.request("GET", path, headers={"X-Consul-Token": self._token()})
                answer = connection.getresponse()
                content = answer.read()
            if answer.status not in (200, 404):
                raise Unreachable(f"GET {query}: status {answer.status}")
            now = int(answer.getheader("X-Consul-Index", ""))
            return json.loads(content) if answer.status == 200 else None, now
        except (OSError, ValueError, HTTPException) as error:
            raise Unreachable(f"GET {query}: {error}") from None

    def change(self, key: str, value: bytes, index: int) -> bool:
        """Write a key if its modify index is still `index`. With 0, only create it."""
        return bool(self.call("PUT", f"kv/{self._prefix}{key}?cas={index}", value))

    def take(self, key: str, value: bytes, session: str) -> bool:
        """Acquire a key for a session and write it. Return whether that succeeded."""
        return bool(self.call("PUT", f"kv/{self._prefix}{key}?acquire={session}", value))

    def release(self, key: str, session: str) -> None:
        """Release the session's lock on a key."""
        self.call("PUT", f"kv/{self._prefix}{key}?release={session}", b"")

    def delete(self, key: str) -> None:
        """Remove a key."""
        self.call("DELETE", f"kv/{self._prefix}{key}")


class Session:
    """A Consul session, renewed in the background. Its keys are deleted when it expires.

    A restarted program cannot wait for its old session to expire, so it takes over the keys by
    deleting them first.
    """

    def __init__(self, consul: Consul, name: str, ttl: float) -> None:
        self._consul = consul
        self._name = name
        self._ttl = ttl
        self.id = ""
        self.heard = time.monotonic()
        """When Consul last responded, in monotonic time."""
        self.error = "there is no session yet"
        """Why there is no `id`."""
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._keep, daemon=True)

    def start(self) -> None:
        """Start the background thread, which creates the session once Consul responds."""
        self._thread.start()

    def end(self) -> None:
        """Destroy the session, so that peers see immediately that this program is gone."""
        self._ended.set()
        self._thread.join(CALL_SECONDS + 1)
        if self.id:
            try:
                self._consul.call("PUT", f"session/destroy/{self.id}")
            except Unreachable:
                return  # the session expires with its TTL

    def _keep(self) -> None:
        while not self._ended.is_set():
            try:
                if not self.id or self._consul.call("PUT", f"session/renew/{self.id}") is None:
                    self.id = self._create()
                self.heard = time.monotonic()
            except Unreachable as error:
                self.error = f"there is no session: {error}"
            self._ended.wait(RENEW_SECONDS if self.id else 1.0)

    def _create(self) -> str:
        body = {
            "Name": self._name,
            "TTL": f"{self._ttl:g}s",
            "Behavior": "delete",
            "LockDelay": "0s",
        }
        made = self._consul.call("PUT", "session/create", body)
        return str(made["ID"])
