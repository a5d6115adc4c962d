"""The mutual TLS connections that carry a backup between two machines."""

from __future__ import annotations

import contextlib
import socket
import ssl
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO

from galera_bootstrap.backup.errors import Failed
from sidecars.runtime.log import LOG

MEET_SECONDS = 900.0  # the other node may have to fetch the image first
SILENT_SECONDS = 900.0  # a server may wait a long time for its table locks
PROGRESS_SECONDS = 5.0


def trust(folder: Path, *, server: bool) -> ssl.SSLContext:
    """Create a mutual TLS context from this transfer's certificate."""
    made = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
    made.check_hostname = False  # the certificate identifies the transfer, not a host
    made.verify_mode = ssl.CERT_REQUIRED
    made.load_verify_locations(folder / "ca.pem")
    made.load_cert_chain(folder / "cert.pem", folder / "key.pem")
    return made


def _direct(host: str, port: int, seconds: float) -> socket.socket:
    return socket.create_connection((host, port), seconds)


def connect(
    to: str,
    tls: ssl.SSLContext,
    seconds: float = MEET_SECONDS,
    dial: Callable[[str, int, float], socket.socket] = _direct,
) -> ssl.SSLSocket:
    """Connect to the peer, retrying until it listens. Raises `Failed` on timeout."""
    host, _, port = to.rpartition(":")
    deadline = time.monotonic() + seconds
    while True:
        try:
            plain = dial(host, int(port), 10.0)
            plain.settimeout(SILENT_SECONDS)
            return tls.wrap_socket(plain)
        except OSError as error:
            if time.monotonic() > deadline:
                raise Failed(f"{to} is not responding: {error}") from error
            time.sleep(0.5)


@contextlib.contextmanager
def accept(at: str, tls: ssl.SSLContext) -> Iterator[ssl.SSLSocket]:
    """Accept the first client that presents this transfer's certificate. Raises `Failed`."""
    host, _, port = at.rpartition(":")
    deadline = time.monotonic() + MEET_SECONDS
    try:
        listener = socket.create_server((host, int(port)))
    except OSError as error:
        raise Failed(f"cannot listen on {at}: {error}") from error
    with listener:
        while True:
            listener.settimeout(max(deadline - time.monotonic(), 0.1))
            try:
                plain, _ = listener.accept()
            except TimeoutError:
                raise Failed("the peer did not connect") from None
            plain.settimeout(10.0)  # an unauthenticated client must not block the listener
            try:
                connection = tls.wrap_socket(plain, server_side=True)
            except OSError:
                plain.close()
                continue
            connection.settimeout(SILENT_SECONDS)
            with connection:
                yield connection
            return


def await_receipt(connection: ssl.SSLSocket) -> None:
    """Wait for the peer to acknowledge the whole transfer."""
    try:
        taken = connection.recv(1)
    except OSError as error:
        raise Failed(f"the peer disconnected: {error}") from error
    if not taken:
        raise Failed("the peer rejected it; see its error")


class Progress:
    """A sink wrapper that periodically logs how much has been sent."""

    def __init__(self, sink: IO[bytes]) -> None:
        self._sink = sink
        self._size, self._told = 0, time.monotonic()

    def write(self, data: bytes) -> None:
        self._sink.write(data)
        self._size += len(data)
        if time.monotonic() - self._told > PROGRESS_SECONDS:
            self._told = time.monotonic()
            LOG.info(f"{self._size / 1000000.0:.0f} MB sent")
