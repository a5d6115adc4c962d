"""Liveness pings: one read-only request to a daemon, sent without spawning a process.

Any response counts, even an error. A ping returns False on timeout, and None if the daemon is not
listening, as during startup.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable
from functools import cache, partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import ssl

SECONDS = 3.0
RESPONSE_BYTES = 65536
Ping = Callable[[int], bool | None]
"""A ping function, which takes the pid of the daemon's main process."""

HTTP2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"  # the preface, and empty SETTINGS
# Length, libvirt's remote program and its version, AUTH_LIST, a call, its serial number, status.
LIBVIRT_AUTH_LIST = struct.pack("!7I", 28, 0x20008086, 1, 66, 0, 1, 0)


def get(path: str) -> bytes:
    """Return an HTTP request."""
    return f"GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode()


def json_rpc(method: str) -> bytes:
    """Return a JSON-RPC request for Open vSwitch."""
    return f'{{"id":0,"method":"{method}","params":[]}}'.encode()


def unix(path: str, request: bytes) -> Ping:
    """Return a ping for a Unix socket, whose path may contain `{pid}`."""
    return lambda pid: _once(partial(_connect_unix, path.format(pid=pid)), request)


def tcp(address: str, port: int, request: bytes, *, tls: bool = False) -> Ping:
    """Return a ping for a TCP port on this host."""
    return lambda pid: _once(partial(_connect_tcp, address, port, tls=tls), request)


class Persistent:
    """Pings a Unix socket over one connection, as libvirt logs an error for each abrupt close."""

    def __init__(self, path: str, request: bytes) -> None:
        self._path = path
        self._request = request
        self._connection: socket.socket | None = None
        self._pending = False

    def __call__(self, pid: int) -> bool | None:
        try:
            self._connection = self._connection or _connect_unix(self._path)
            if not self._pending:
                self._pending = True
                self._connection.sendall(self._request)
            if self._connection.recv(RESPONSE_BYTES):
                self._pending = False
                return True
        except (TimeoutError, BlockingIOError):
            return False
        except OSError:
            pass
        self.close()
        return None

    def close(self) -> None:
        """Close the connection; the next ping opens another."""
        if self._connection:
            self._connection.close()
        self._connection, self._pending = None, False


def _once(connect: Callable[[], socket.socket], request: bytes) -> bool | None:
    try:
        with connect() as connection:
            connection.sendall(request)
            connection.recv(RESPONSE_BYTES)
    except (TimeoutError, BlockingIOError):  # the latter: the backlog of a Unix socket is full
        return False
    except OSError:
        return None
    return True


def _connect_unix(path: str) -> socket.socket:
    connection = socket.socket(socket.AF_UNIX)
    try:
        connection.settimeout(SECONDS)
        connection.connect(path)
    except OSError:
        connection.close()
        raise
    return connection


def _connect_tcp(address: str, port: int, *, tls: bool) -> socket.socket:
    connection = socket.create_connection((address, port), SECONDS)
    return _tls().wrap_socket(connection) if tls else connection


@cache
def _tls() -> ssl.SSLContext:
    """Return a TLS context that skips verification.

    Nothing sensitive is exchanged, and an expired certificate is not a hang.
    """
    import ssl

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context
