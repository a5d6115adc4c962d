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
    """Consul gave no answer, or one without a leader."""


@dataclass(frozen=True)
class Entry:
    """A key: its value, and the index that a change has to know."""

    value: bytes
    index: int


class Consul:
    """Keys below one prefix. Every call has a deadline.

    Each thread keeps its connection: programs ask each second, and a new one costs more than that.
    """

    def __init__(self, address: str, token: Callable[[], str], prefix: str) -> None:
        self._address = urlsplit(address).netloc
        self._token = token
        self._prefix = prefix
        self._kept = threading.local()

    def call(self, method: str, path: str, body: bytes | Mapping[str, Any] | None = None) -> Any:
        """The answer as JSON; None if there is none, or no such thing. Raises `Unreachable`."""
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
                return self._ask(method, path, body)  # the agent was started anew since
            raise
        self._kept.way = way
        return answer.status, content

    def read(self) -> dict[str, Entry]:
        """Everything below the prefix, by the rest of each key; never what a former leader knew."""
        found = self.call("GET", f"kv/{self._prefix}?recurse=true&consistent=true") or []
        return {
            one["Key"].removeprefix(self._prefix): Entry(
                base64.b64decode(one["Value"] or ""), one["ModifyIndex"]
            )
            for one in found
        }

    def watch(self, changed: threading.Event) -> None:
        """From now on set `changed` whenever a key below the prefix changes, or Consul fails."""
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
        """A blocking query: the answer and its index. Raises `Unreachable`."""
        path = f"/v1/{query}&index={index}&wait={seconds}s"
        try:
            # Consul adds jitter, and a busy agent answers late.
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
        """Write a key unless somebody else did since `index`; 0: only a new one."""
        return bool(self.call("PUT", f"kv/{self._prefix}{key}?cas={index}", value))

    def take(self, key: str, value: bytes, session: str) -> bool:
        """Write a key that belongs to a session, or take it as a lock."""
        return bool(self.call("PUT", f"kv/{self._prefix}{key}?acquire={session}", value))

    def release(self, key: str, session: str) -> None:
        """Give a lock back."""
        self.call("PUT", f"kv/{self._prefix}{key}?release={session}", b"")

    def delete(self, key: str) -> None:
        """Remove a key."""
        self.call("DELETE", f"kv/{self._prefix}{key}")


class Session:
    """Keeps a session alive beside whatever its program does; its keys end with it.

    A new start of the program cannot wait for the end of its old session, so it takes over the keys
    by deleting them first.
    """

    def __init__(self, consul: Consul, name: str, ttl: float) -> None:
        self._consul = consul
        self._name = name
        self._ttl = ttl
        self.id = ""
        self.heard = time.monotonic()
        """When Consul answered last."""
        self.error = "there is no session yet"
        """Why there is no `id`."""
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._keep, daemon=True)

    def start(self) -> None:
        """Begin; the session may come later, when Consul answers."""
        self._thread.start()

    def end(self) -> None:
        """Let others know at once that this program is gone."""
        self._ended.set()
        self._thread.join(CALL_SECONDS + 1)
        if self.id:
            try:
                self._consul.call("PUT", f"session/destroy/{self.id}")
            except Unreachable:
                return  # it ends by itself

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
