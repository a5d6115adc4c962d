"""Consul by the agent of the same host, with nothing but Python: for programs in containers too.

They ask it, keep a session there, and answer its checks.
"""

from __future__ import annotations

import base64
import json
import os
import socket
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

CALL_SECONDS = 5.0
RENEW_SECONDS = 2.0
WATCH_SECONDS = 60
IDLE_WORKERS = 4
REQUEST_BYTES = 8192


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
        index = ""
        while True:
            before, index = index, ""
            path = f"/v1/kv/{self._prefix}?keys&index={before or 0}&wait={WATCH_SECONDS}s"
            way = HTTPConnection(self._address, timeout=2 * WATCH_SECONDS)
            with suppress(OSError, HTTPException), closing(way):
                way.request("GET", path, headers={"X-Consul-Token": self._token()})
                index = way.getresponse().getheader("X-Consul-Index", "")
            if not index or index != before:
                changed.set()
            time.sleep(0.2 if index else 1.0)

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
            except Unreachable:
                pass  # whoever uses the session sees it by `heard`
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


def write_durably(path: Path, text: str, mode: int = 0o644) -> None:
    """Replace a state file so that a power cut leaves either the old or the new content."""
    part = path.with_name(f".{path.name}.part")
    part.unlink(missing_ok=True)
    part.touch(mode)
    with part.open("w", encoding="utf-8") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    part.replace(path)
    directory = os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def answer_checks(address: str, health: Callable[[str], tuple[int, str]]) -> None:
    """Serve the health checks of a program at `address` (HOST:PORT), on a thread of its own.

    `health` gives for the path of a check an HTTP status and the reason. Load balancers ask many
    times a second, and `http.server` starts a thread for each answer.
    """
    host, _, port = address.rpartition(":")
    listener = socket.create_server((host, int(port)), backlog=128)
    threading.Thread(target=_accept, args=(listener, health), daemon=True).start()


def _accept(listener: socket.socket, health: Callable[[str], tuple[int, str]]) -> None:
    """Each worker waits for connections itself, so a silent client holds up only one. When the last
    idle one gets a connection, it starts another."""
    idle, counting = 0, threading.Lock()

    def work() -> None:
        nonlocal idle
        while True:
            with counting:
                if idle >= IDLE_WORKERS:
                    return
                idle += 1
            try:
                connection = listener.accept()[0]
            except OSError:  # out of file descriptors, or the client has given up
                connection = None
                time.sleep(0.1)
            with counting:
                idle -= 1
                if not idle:
                    threading.Thread(target=work, daemon=True).start()
            if connection:
                _answer(connection, health)

    work()


def _answer(connection: socket.socket, health: Callable[[str], tuple[int, str]]) -> None:
    with connection, suppress(OSError):  # who asked may not have waited
        connection.settimeout(CALL_SECONDS)
        request = b""
        while not request.endswith((b"\r\n\r\n", b"\n\n")):
            piece = connection.recv(REQUEST_BYTES)
            request += piece
            if not piece or len(request) > REQUEST_BYTES:
                return
        method, path, *_ = *request.decode("latin-1").split(maxsplit=2), "", ""
        status, text = health(path) if method == "GET" else (501, "only GET is answered")
        body = f"{text}\n".encode()
        head = (
            f"HTTP/1.0 {status} {HTTPStatus(status).phrase}\r\n"
            f"Content-Type: text/plain; charset=utf-8\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        connection.sendall(head.encode() + body)
