"""The HTTP endpoint for health checks."""

from __future__ import annotations

import re
import socket
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus

CLIENT_SECONDS = 5.0
IDLE_WORKERS = 4
HEAD_BYTES, BODY_BYTES = 8192, 1 << 20
END_OF_HEAD = re.compile(rb"\r?\n\r?\n")
LENGTH = re.compile(rb"^content-length: *(\d{1,9})", re.IGNORECASE | re.MULTILINE)

Health = Callable[[str], tuple[int, str]]
"""Maps the path of a request to an HTTP status and a reason."""


def answer_checks(address: str, health: Health) -> None:
    """Serve `health` at HOST:PORT in the background, for GET and POST.

    Avoids `http.server`, which starts a thread per request, because load balancers check many times
    a second.
    """
    host, _, port = address.rpartition(":")
    listener = socket.create_server((host, int(port)), backlog=128)
    threading.Thread(target=_accept, args=(listener, health), daemon=True).start()


def _accept(listener: socket.socket, health: Health) -> None:
    """Serve connections with a pool of threads that grows on demand.

    Each worker calls `accept` itself, so a stalled client blocks only one. The last idle worker
    starts another when it gets a connection.
    """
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


def _answer(connection: socket.socket, health: Health) -> None:
    with connection, suppress(OSError):  # the client may not have waited
        connection.settimeout(CLIENT_SECONDS)
        request = _read_request(connection)
        if request is None:
            return
        method, path, *_ = *request.decode("latin-1").split(maxsplit=2), "", ""
        status, text = health(path) if method in ("GET", "POST") else (501, "unsupported method")
        body = f"{text}\n".encode()
        head = (
            f"HTTP/1.0 {status} {HTTPStatus(status).phrase}\r\n"
            f"Content-Type: text/plain; charset=utf-8\r\nContent-Length: {len(body)}\r\n\r\n"
        )
        connection.sendall(head.encode() + body)


def _read_request(connection: socket.socket) -> bytes | None:
    """Read a request and return its head, or None if it is truncated or too large.

    The body is read and discarded, because closing a socket with unread data resets the connection.
    """
    received = b""
    while not (end := END_OF_HEAD.search(received)):
        piece = connection.recv(HEAD_BYTES)
        if not piece or len(received) > HEAD_BYTES:
            return None
        received += piece
    head = received[: end.start()]
    length = LENGTH.search(head)
    missing = (int(length[1]) if length else 0) - (len(received) - end.end())
    while missing > 0:
        if missing > BODY_BYTES or not (piece := connection.recv(missing)):
            return None
        missing -= len(piece)
    return head
