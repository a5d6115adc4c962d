"""InfluxDB's line protocol and HTTP API, for daemons that cannot afford influxdb-client's 28 MB."""

from __future__ import annotations

import base64
import json
import math
import re
import shutil
import socket
import ssl
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from http.client import HTTPConnection, HTTPException, HTTPResponse
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

METRICS, METERING, EXTERNAL = "bob", "metering", "telegraf"
RAW, HOURLY, LEDGER, EVENTS = "raw", "hourly", "ledger", "events"
WRITABLE = {METRICS: (RAW,), EXTERNAL: (RAW,), METERING: (LEDGER, EVENTS)}
"""The retention policies that clients write to, by database. The first is the default."""
STORE_NAME = "monitoring-store.service.consul"
READER, RELAY, COLLECTOR, ROBOT = "reader", "relay", "collector", "robot"
SLOW = {"smart": "12m", "ipmi": "12m", "vm_filesystem": "12m"}
"""For the measurements that are sampled every five minutes, a period with two samples."""
NANOSECONDS = 10**9
CONNECT_SECONDS = 3.0
RESERVE_SHARE, RESERVE_BYTES = 0.1, 5 * 2**30

Value = float | int | str | bool
Series = dict[str, Any]
"""`name`, `columns`, `values` and perhaps `tags`, as InfluxDB returns them."""

# InfluxDB 1 has no escape for a backslash in these positions.
_AMBIGUOUS = re.compile(r"\\(?=[,= ]|\Z)")
_CONTROL = re.compile(r"[\x00-\x1f\x7f\ud800-\udfff]")


def tag_value(text: str) -> str:
    """Replace the characters that a tag value cannot store."""
    return _AMBIGUOUS.sub("\u29f5", _CONTROL.sub(" ", text))


@lru_cache(maxsize=4096)
def _escaped(text: str, special: str = ",= ") -> str:
    return re.sub(f"[{special}]", r"\\\g<0>", tag_value(text))


def _literal(value: Value) -> str:
    if isinstance(value, str):
        return '"' + value.replace("\\", "\\\\").replace('"', '\\"') + '"'
    return f"{value}i" if type(value) is int else str(value)


def line(measurement: str, tags: Mapping[str, str], fields: Mapping[str, Value], time: int) -> str:
    """Format a point at `time` in nanoseconds, or return "" if no field can be stored."""
    key = "".join([f",{_escaped(name)}={_escaped(text)}" for name, text in tags.items() if text])
    values = [
        f"{_escaped(name)}={_literal(value)}"
        for name, value in fields.items()
        if not isinstance(value, float) or math.isfinite(value)
    ]
    return f"{_escaped(measurement, ', ')}{key} {','.join(values)} {time}\n" if values else ""


@dataclass(frozen=True)
class Metric:
    """One sample of a series. All fields are stored as floats, so their types never conflict."""

    measurement: str
    fields: Mapping[str, float]
    tags: Mapping[str, str] = field(default_factory=dict)

    def line(self, time: float, **tags: str) -> str:
        """Format the sample as line protocol, at this Unix time."""
        fields = {name: round(float(value), 3) for name, value in self.fields.items()}
        return line(self.measurement, {**self.tags, **tags}, fields, int(time) * NANOSECONDS)


def identifier(name: str) -> str:
    """Quote a name for InfluxQL."""
    return _literal(name).replace("\n", "\\n")


def rows(series: Series) -> list[dict[str, Any]]:
    """Return the points of a series, each with its tags."""
    tags, columns = series.get("tags", {}), series["columns"]
    return [tags | dict(zip(columns, each, strict=True)) for each in series.get("values", ())]


def has_room(directory: Path) -> bool:
    """Return whether the directory has free space beyond the reserve kept for Consul."""
    usage = shutil.disk_usage(directory)
    return usage.free > min(usage.total * RESERVE_SHARE, RESERVE_BYTES)


class Failed(OSError):
    """A request failed. `status` is 0 if there was no response."""

    def __init__(self, message: str, status: int = 0) -> None:
        super().__init__(message)
        self.status = status


@dataclass(frozen=True)
class Endpoint:
    """A store, a relay or the load balancer. Its certificate must be for `name`."""

    address: str
    name: str
    ca: str = field(repr=False)
    user: str
    password: str = field(repr=False)
    prefix: str = ""


@lru_cache(maxsize=4)
def trusting(ca: str) -> ssl.SSLContext:
    """Return a TLS client context that trusts only these PEM-encoded CAs."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=ca)
    return context


class Client:
    """An InfluxDB client with one keep-alive connection. Not thread-safe.

    Calls raise `Failed`. They must be idempotent, because a stale connection causes a retry.
    """

    def __init__(self, endpoint: Endpoint, timeout: float = 30.0) -> None:
        self.endpoint = endpoint
        self._timeout = timeout
        self._connection = HTTPConnection(endpoint.address)

    def close(self) -> None:
        """Disconnect until the next call."""
        self._connection.close()

    def write(self, database: str, lines: bytes, policy: str = "") -> None:
        """Write points with timestamps in nanoseconds."""
        list(self._request("POST", f"/write?{urlencode({'db': database, 'rp': policy})}", lines))

    def get(self, path: str) -> Any:
        """Fetch a JSON document."""
        return json.loads(b"".join(self._request("GET", path)))

    def query(self, statements: str, database: str = "") -> list[Series]:
        """Run the statements and return all series. A long series comes in several parts."""
        return list(self.stream(statements, database))

    def rows(self, statements: str, database: str = "") -> list[dict[str, Any]]:
        """Run the statements and return the points of all series, each with its tags."""
        return [row for series in self.query(statements, database) for row in rows(series)]

    def stream(self, statements: str, database: str = "") -> Iterator[Series]:
        """Like `query`, without holding the result in memory."""
        form = {"q": statements, "db": database, "epoch": "ns", "chunked": "true"}
        body, partial = urlencode(form | {"chunk_size": "2000"}).encode(), False
        for chunk in self._request("POST", "/query", body):
            try:
                document = json.loads(chunk)
            except ValueError:
                raise Failed(f"{self.endpoint.address}: truncated response") from None
            for result in document.get("results", [document]):
                if "error" in result:
                    raise Failed(f"{self.endpoint.address}: {result['error']}", 400)
                partial = result.get("partial", False)
                yield from result.get("series", ())
        if partial:
            raise Failed(f"{self.endpoint.address}: truncated response")

    def _request(self, method: str, path: str, body: bytes | None = None) -> Iterator[bytes]:
        reused, finished = self._connection.sock is not None, False
        try:
            try:
                response = self._send(method, path, body)
            except (ConnectionError, ssl.SSLError):
                if not reused:
                    raise
                self.close()
                response = self._send(method, path, body)
            if response.status >= 300:
                reason = " ".join(response.read(500).decode(errors="replace").split())
                raise Failed(f"HTTP {response.status} {reason}", response.status)
            # Unlike `readline`, `read` reports a response that was cut off between two chunks.
            rest = b""
            while piece := response.read(2**16):
                *whole, rest = (rest + piece).split(b"\n")
                yield from whole
            yield from filter(None, [rest])
            finished = True
        except (OSError, HTTPException) as error:
            raise Failed(f"{self.endpoint.address}: {error}", getattr(error, "status", 0)) from None
        finally:
            if not finished:
                self.close()

    def _send(self, method: str, path: str, body: bytes | None) -> HTTPResponse:
        to, connection = self.endpoint, self._connection
        if connection.sock is None:
            plain = socket.create_connection((connection.host, connection.port), CONNECT_SECONDS)
            plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            plain.settimeout(self._timeout)
            connection.sock = trusting(to.ca).wrap_socket(plain, server_hostname=to.name)
        login = base64.b64encode(f"{to.user}:{to.password}".encode()).decode()
        kind = "application/x-www-form-urlencoded" if path == "/query" else "text/plain"
        headers = {"Authorization": f"Basic {login}", "Content-Type": kind}
        connection.request(method, to.prefix + path, body, headers)
        return connection.getresponse()
