"""A minimal HTTP/1.1 connection, sufficient for Consul and Nomad.

Daemons continuously query their local agent many times a second. With keep-alive and minimal
response parsing, a request costs 0.1 ms of CPU. `http.client` costs 0.8 ms, and `requests` 2.5 ms
plus 8 MB of memory (measured on Python 3.11).
"""

from __future__ import annotations

import os
import select
import socket
from collections.abc import Iterator, Mapping
from http import HTTPStatus
from typing import Any, BinaryIO

CHUNK = 256 * 1024  # buffer size for large bodies, in bytes
LINE = 64 * 1024  # maximum length of a response line, in bytes
SAFE_METHODS = frozenset({"GET", "HEAD"})
NO_BODY = frozenset({HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED})


class Stream:
    """A request body of `length` bytes that is produced while it is sent, and only once."""

    def __init__(self, length: int, chunks: Iterator[bytes]) -> None:
        self.length, self._chunks = length, chunks

    def read(self, _: int) -> bytes:
        """Return the next chunk, or b"" at the end."""
        return next(filter(None, self._chunks), b"")


class Connection:
    """One connection to a server."""

    def __init__(self, host: str, opened: socket.socket) -> None:
        self._host = host
        self._socket = opened
        self._answers = opened.makefile("rb")

    def is_idle(self) -> bool:
        """Return whether the connection is reusable. A readable one has EOF or stray data."""
        if self._socket.fileno() < 0:
            return False
        waiting = select.poll()
        waiting.register(self._socket, select.POLLIN)
        return not waiting.poll(0)

    def close(self) -> None:
        self._answers.close()
        self._socket.close()

    def send(
        self, method: str, target: str, headers: Mapping[str, str], data: Any, seconds: float
    ) -> None:
        """Send a request. `data` is bytes, a file or None; `seconds` is the socket timeout."""
        self._socket.settimeout(seconds)
        length = _length(data)
        fields = {"Host": self._host, **headers}
        if length or method not in SAFE_METHODS:
            fields["Content-Length"] = str(length)
        lines = [f"{method} {target} HTTP/1.1", *(f"{k}: {v}" for k, v in fields.items())]
        head = ("\r\n".join(lines) + "\r\n\r\n").encode("latin-1")
        if data is None or isinstance(data, bytes):
            self._socket.sendall(head + (data or b""))
            return
        self._socket.sendall(head)
        while piece := data.read(CHUNK):
            self._socket.sendall(piece)

    def head(self) -> tuple[int, dict[str, str]]:
        """Read the response status and headers. Header names are lowercased."""
        version, _, rest = self._line().partition(" ")
        if not version.startswith("HTTP/1."):
            raise ValueError(f"the response is not HTTP: {version[:40]!r}")
        headers = {}
        while line := self._line():
            name, _, value = line.partition(":")
            headers[name.lower()] = value.strip()
        return int(rest[:3]), headers

    def body(self, method: str, status: int, headers: Mapping[str, str]) -> Iterator[bytes]:
        """Yield the response body in chunks."""
        if method == "HEAD" or status in NO_BODY:
            return
        if headers.get("transfer-encoding", "").lower() == "chunked":
            while size := int(self._line().partition(";")[0], 16):
                yield from self._read(size)
                self._line()
            while self._line():  # trailers
                pass
        elif length := headers.get("content-length"):
            yield from self._read(int(length))
        else:  # read until EOF; `is_idle` then prevents reuse
            while piece := self._answers.read(CHUNK):
                yield piece

    def _read(self, size: int) -> Iterator[bytes]:
        while size:
            piece = self._answers.read(min(size, CHUNK))
            if not piece:
                raise ConnectionError("the response was truncated")
            size -= len(piece)
            yield piece

    def _line(self) -> str:
        line = self._answers.readline(LINE)
        if not line.endswith(b"\n"):
            raise ConnectionError(
                "the response was truncated" if line else "the connection was closed"
            )
        return line.decode("latin-1").rstrip("\r\n")


def _length(data: bytes | BinaryIO | Stream | None) -> int:
    """Return the body length in bytes; for a file, from its current position."""
    if data is None or isinstance(data, bytes):
        return len(data or b"")
    if isinstance(data, Stream):
        return data.length
    begin = data.tell()
    end = data.seek(0, os.SEEK_END)
    data.seek(begin)
    return end - begin
