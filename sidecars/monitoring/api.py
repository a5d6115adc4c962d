"""The relay's HTTPS API."""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
import socket
import sqlite3
import ssl
import threading
import time
import zlib
from collections.abc import Mapping
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any, Protocol
from urllib.parse import parse_qsl

from sidecars.monitoring import prometheus
from sidecars.monitoring.buffer import Buffer, Full
from sidecars.monitoring.lines import normalize
from sidecars.runtime import influx
from sidecars.runtime.influx import WRITABLE, Failed

BODY_BYTES = 8 * 2**20
STORED_BYTES = 2 * BODY_BYTES  # after adding timestamps; InfluxDB accepts 25 MB
CLIENT_SECONDS = 30.0
PARALLEL = 4  # bodies that are unpacked and parsed at once
DATABASES = {
    influx.READER: (),
    influx.COLLECTOR: (influx.METRICS,),
    influx.ROBOT: (influx.METRICS, influx.METERING),
}
"""Where Bob's own logins may write. All others write to `EXTERNAL`."""


class Backend(Protocol):
    """What the API serves. `logins` has the `digest` of each password."""

    buffer: Buffer
    logins: Mapping[str, str]

    def status(self) -> dict[str, Any]: ...

    def export(self) -> str: ...


class Refused(Exception):
    """A rejected request, with the HTTP status to respond with."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(reason)
        self.status = status


def digest(password: str) -> str:
    """Hash a password. They are long and random, so a fast hash is enough."""
    return hashlib.sha256(password.encode()).hexdigest()


def _too_large() -> Refused:
    return Refused(413, f"a request is limited to {BODY_BYTES // 2**20} MiB; send smaller batches")


class Server(ThreadingTCPServer):
    """An HTTPS server with one thread per connection, which also does the TLS handshake."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = 512

    def __init__(self, address: str, tls: ssl.SSLContext, backend: Backend) -> None:
        host, _, port = address.rpartition(":")
        super().__init__((host, int(port)), Handler)
        self.backend = backend
        self.parsing = threading.Semaphore(PARALLEL)
        self._tls = tls

    def finish_request(self, request: Any, client_address: Any) -> None:
        with suppress(OSError):
            request.settimeout(CLIENT_SECONDS)
            request.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self._tls.wrap_socket(request, server_side=True) as connection:
                super().finish_request(connection, client_address)


class Handler(BaseHTTPRequestHandler):
    """InfluxDB's write endpoints, /metrics for Prometheus, and /backlog for Bob."""

    protocol_version = "HTTP/1.1"
    server: Server

    def do_GET(self) -> None:
        try:
            self._route()
        except Refused as refusal:
            self._refuse(refusal.status, refusal)
        except (ValueError, zlib.error) as error:
            self._refuse(400, error)
        except (Full, Failed, sqlite3.Error) as error:
            self._refuse(503, error)

    do_POST = do_HEAD = do_GET  # noqa: N815

    def log_message(self, format: str, *args: Any) -> None:
        """Log nothing, since the load balancer logs failed requests."""

    def _route(self) -> None:
        path, _, query = self.path.partition("?")
        options, backend = dict(parse_qsl(query)), self.server.backend
        if path in ("/", "/ping") and self.command != "POST":
            return self._respond(204)
        user = self._user()
        match self.command, path:
            case "POST", "/write":
                self._write(user, options.get("db", ""), options.get("rp", ""), options)
            case "POST", "/api/v2/write":
                database, _, policy = options.get("bucket", "").partition("/")
                self._write(user, database, policy, options)
            case "GET", "/metrics" | "/backlog" if user != influx.READER:
                raise Refused(403, f"only the login {influx.READER} may read")
            case "GET", "/metrics":
                self._respond(200, backend.export(), prometheus.TYPE)
            case "GET", "/backlog":
                self._respond(200, json.dumps(backend.status()))
            case _, "/query":
                raise Refused(503, "the load balancer has no route to a store")
            case _:
                raise Refused(404, "no such endpoint")
        return None

    def _user(self) -> str:
        if self.headers.get("X-Forwarded-Proto", "https") != "https":
            raise Refused(403, "use HTTPS")
        scheme, _, login = self.headers.get("Authorization", "").partition(" ")
        if scheme.lower() == "basic":
            login = base64.b64decode(login).decode(errors="replace")
        user, _, password = login.partition(":")
        if not hmac.compare_digest(self.server.backend.logins.get(user, ""), digest(password)):
            raise Refused(401, "wrong user or password")
        return user

    def _write(self, user: str, database: str, policy: str, options: Mapping[str, str]) -> None:
        allowed = DATABASES.get(user, (influx.EXTERNAL,))
        if database not in allowed:
            raise Refused(403, f"{user} may write to: {', '.join(allowed) or 'no database'}")
        if policy not in ("", *WRITABLE[database]):
            raise Refused(400, f"retention policy not found; use {WRITABLE[database][0]}")
        body = self._body()
        with self.server.parsing:
            if self.headers.get("Content-Encoding") == "gzip":
                body = _gunzip(body)
            lines = normalize(body, options.get("precision", "ns"), time.time_ns())
            if len(lines) > STORED_BYTES:
                raise _too_large()
            if lines:
                self.server.backend.buffer.append(database, policy, lines, time.time())
        self._respond(204)

    def _body(self) -> bytes:
        if self.headers.get("Transfer-Encoding", "").lower() != "chunked":
            return self._read(int(self.headers.get("Content-Length", 0)), BODY_BYTES)
        body = bytearray()
        while size := int(self.rfile.readline(100).partition(b";")[0], 16):
            body += self._read(size, BODY_BYTES - len(body))
            self.rfile.readline(2)
        self.rfile.readline(2)
        return bytes(body)

    def _read(self, size: int, limit: int) -> bytes:
        if not 0 <= size <= limit:
            raise _too_large()
        if len(data := self.rfile.read(size)) < size:
            raise ValueError("the request is truncated")
        return data

    def _refuse(self, status: int, error: Exception) -> None:
        self.close_connection = True
        self._respond(status, json.dumps({"error": str(error), "message": str(error)}))
        # Closing with an unread body resets the connection before the client sees the response.
        self.connection.settimeout(1.0)
        for _ in range(2 * BODY_BYTES // 2**14):
            if not self.connection.recv(2**14):
                break

    def _respond(self, status: int, text: str = "", kind: str = "application/json") -> None:
        body = text.encode()
        self.send_response_only(status)
        if status == 401:
            self.send_header("WWW-Authenticate", 'Basic realm="monitoring"')
        if self.close_connection:
            self.send_header("Connection", "close")
        if status != 204:
            self.send_header("Content-Type", kind)
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


def _gunzip(body: bytes) -> bytes:
    stream = zlib.decompressobj(wbits=31)
    data = stream.decompress(body, BODY_BYTES + 1)
    if len(data) > BODY_BYTES:
        raise _too_large()
    if not stream.eof or stream.unused_data:
        raise ValueError("the body is not one complete gzip stream")
    return data
