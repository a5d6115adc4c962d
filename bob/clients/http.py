"""HTTPS transport for the Consul and Nomad APIs, with timeouts and server failover.

Both APIs return JSON, an index in a header, and errors as plain text. Exceptions are classified by
what the caller can do about them.
"""

from __future__ import annotations

import json
import socket
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import lru_cache
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO
from urllib.parse import quote, urlencode, urlsplit

from bob.clients import routes
from bob.clients.connection import SAFE_METHODS, Connection
from bob.errors import BobError, Permanent, Temporary
from bob.waiting import Deadline, sleep

if TYPE_CHECKING:
    import ssl

CONNECT_SECONDS = 1.5  # a server on the same site takes milliseconds, or a second under load
SHARES = 3  # split the timeout at most this many ways; there may be hundreds of candidates
PORTS = {"http": 80, "https": 443}
IN_PATHS = "/%!$&'()*+,:;=@~?"  # not escaped here; callers escape these where needed
# Consul and Nomad errors during a leader election. The request was not executed.
NO_LEADER = "No cluster leader"
LEADERLESS = (NO_LEADER, "Raft leader not found", "failed to get conn")
LEADER_SECONDS = 0.5  # retry interval while there is no leader
STARTING = "A restarted server knows no tokens until it has caught up with a leader. Try again."
OUTDATED = "certificate has expired"  # OpenSSL's message
RENEW = (
    "Compare the workstation's clock with the hosts' (date). If they agree, the hosts were off "
    "when their certificates were due for renewal: bob init -f cluster.yaml renews them."
)


@dataclass(frozen=True, slots=True)
class Answer:
    """An HTTP response: status, body, and the index for blocking reads (0 if none).

    `header` is the raw value of the index header. `digest` is the Digest header, the body's
    checksum ("sha-256=<base64>").
    """

    where: str
    status: int
    body: bytes
    index: int
    header: str = ""
    digest: str = ""

    def json(self) -> Any:
        """Parse the body as JSON. Raises `Permanent` if invalid, which suggests a wrong port."""
        try:
            return json.loads(self.body)
        except ValueError as error:
            raise Permanent(
                f"{self.where}: the response is not JSON: {self.body[:80]!r}",
                cure="Check that the address and port are those of the agent.",
            ) from error


class Http:
    """An HTTP client that fails over between `addresses` ("https://10.101.0.11:8501").

    `timeout` limits a whole call, in seconds, regardless of the number of candidates. The candidate
    that responded last is tried first. Thread-safe.
    """

    def __init__(
        self,
        addresses: Sequence[str],
        headers: Mapping[str, str],
        ca_file: Path | None,
        timeout: float,
        index_header: str,
    ) -> None:
        if not addresses:
            raise ValueError("a client needs at least one address")
        self.addresses = tuple(address.rstrip("/") for address in addresses)
        self.timeout = timeout
        self._headers = dict(headers)
        self._ca_file = ca_file
        self._index_header = index_header
        self._idle: dict[str, deque[Connection]] = {url: deque() for url in self.addresses}
        self._preferred = 0
        self.patience = 0.0
        """Seconds to keep retrying while the servers have no leader.

        Reads are also retried if a server received them but gave no usable response.
        """
        self.library: Any = None  # cached py-consul or python-nomad client using this transport
        self.before_write: Callable[[], object] = lambda: None
        """Hook called before every write request. An exception aborts the request."""
        self.refused_early: Callable[[Http, str, Refused], bool] = lambda *_: False
        """Whether a refusal came from a starting server, and so counts as `Unreachable`."""
        self.confirms_denials = False
        """Whether a request that was answered with 403 is sent once more."""

    @property
    def address(self) -> str:
        """The candidate that responded last; initially the first."""
        return self.addresses[self._preferred]

    def request(
        self,
        method: str,
        path: str,
        *,
        params: Mapping[str, str | int] | None = None,
        body: object = None,
        accept: Collection[int] = (),
        wait: float = 0.0,
        sink: BinaryIO | None = None,
        host: str = "",
    ) -> Answer:
        """Send a request. `body` is bytes, a file, or an object to encode as JSON.

        `wait` is how many seconds the server may hold a blocking read, on top of the timeout. If
        `host` is the IP address of a candidate, only that candidate is tried. With `sink`, an empty
        file, a successful response is streamed into it and `wait` acts as an idle timeout.

        Returns responses whose status is below 300 or in `accept`. Fails over only for reads, and
        for writes that cannot have been applied. Raises `Unreachable` (connection error, timeout,
        5xx, 429, a refusal by a starting server) or `Refused` (any other status).
        """
        limit = Deadline(self.patience)
        confirm = self.confirms_denials and not hasattr(body, "read")
        while True:
            try:
                return self._ask_in_turn(method, path, params, body, accept, wait, sink, host)
            except Unreachable as error:
                unsent = not (error.sent or hasattr(body, "read")) and leaderless(error.message)
                # A server may hold a read past our timeout while it waits for a leader.
                held = error.sent and method in SAFE_METHODS
                if not (unsent or held) or limit.passed():
                    raise
            except Refused as error:
                if not self.refused_early(self, path, error):
                    if not (confirm and error.status == HTTPStatus.FORBIDDEN):
                        raise
                    confirm = False
                    continue
                if hasattr(body, "read") or limit.passed():
                    raise Unreachable(error.message, sent=False, cure=STARTING) from error
            sleep(LEADER_SECONDS)

    def _ask_in_turn(
        self,
        method: str,
        path: str,
        params: Mapping[str, str | int] | None,
        body: object,
        accept: Collection[int],
        wait: float,
        sink: BinaryIO | None,
        host: str,
    ) -> Answer:
        """Try the candidates in turn and return the first successful response."""
        deadline = Deadline(self.timeout)
        ready = body is None or isinstance(body, bytes) or hasattr(body, "read")
        data = body if ready else json.dumps(body).encode()
        safe = method in SAFE_METHODS
        known = enumerate(self.addresses if host else ())
        asked = [n for n, url in known if urlsplit(url).hostname == host]
        candidates = asked or list(range(len(self.addresses)))
        first = candidates.index(self._preferred) if self._preferred in candidates else 0
        count = len(candidates)
        missed: list[Unreachable] = []
        if not safe:
            self.before_write()
        for position in range(count):
            if missed and deadline.passed():
                break
            choice = candidates[(first + position) % count]
            left = max(deadline.left(), 0.001)
            share = left / min(count - position, SHARES)  # a write is sent once, so it gets all
            limits = (min(CONNECT_SECONDS, share), (share if safe else left) + wait)
            try:
                answer = self._attempt(
                    self.addresses[choice], method, path, dict(params or {}), data, limits, sink
                )
                if answer.status >= HTTPStatus.MULTIPLE_CHOICES and answer.status not in accept:
                    raise refusal(answer.where, answer.status, answer.body)
            except Unreachable as error:
                missed.append(error)
                if error.sent and not safe:
                    raise
                continue
            self._preferred = choice
            return answer
        if len(missed) == 1:
            raise missed[0]
        raise Unreachable(
            "no server responded: " + "; ".join(error.message for error in missed),
            sent=any(error.sent for error in missed),
            cure=missed[0].cure,
        )

    def _attempt(
        self,
        address: str,
        method: str,
        path: str,
        params: dict[str, str | int],
        data: Any,
        limits: tuple[float, float],
        sink: BinaryIO | None,
    ) -> Answer:
        """Send the request to one server. `limits` is (connect, read) timeout in seconds."""
        import ssl  # lazy: simulations run on a Python without ssl

        where, host = f"{method} {address}{path}", urlsplit(address).netloc
        target = quote(path, safe=IN_PATHS) + (f"?{urlencode(params)}" if params else "")
        connection = self._kept(address)
        again = sent = False
        try:
            if connection is None:
                connection = Connection(host, self._connect(address, where, limits[0]))
            sent = True
            connection.send(method, target, self._headers, data, limits[1])
            status, headers = connection.head()
            pieces = connection.body(method, status, headers)
            if sink is not None and status < HTTPStatus.MULTIPLE_CHOICES:
                sink.seek(0)  # discard a previous candidate's partial download
                sink.truncate()
                for piece in pieces:
                    _keep(sink, piece, where)
            body = b"".join(pieces)
            again = headers.get("connection", "").lower() != "close"
        except ssl.SSLCertVerificationError as error:
            raise _untrusted(where, host, error.verify_message, self._ca_file) from error
        except (OSError, ValueError) as error:
            timed_out = isinstance(error, TimeoutError)
            reason = "timed out" if timed_out else str(error) or type(error).__name__
            cure = f"Check that {host} is up and its agent is running."
            raise Unreachable(f"{where}: {reason}", sent=sent, cure=cure) from error
        finally:
            if connection is not None and again:
                self._idle[address].append(connection)
            elif connection is not None:  # unread data would corrupt the next response
                connection.close()
        index = headers.get(self._index_header.lower(), "")
        number = int(index) if index.isdigit() else 0
        return Answer(where, status, body, number, index, headers.get("digest", ""))

    def _kept(self, address: str) -> Connection | None:
        """Take an idle connection from the pool, if any. Other threads may be draining it."""
        with suppress(IndexError):
            while not (connection := self._idle[address].pop()).is_idle():
                connection.close()
            return connection
        return None

    def _connect(self, address: str, where: str, seconds: float) -> socket.socket:
        url = urlsplit(address)
        host = url.hostname or ""
        context = self._context(where) if url.scheme == "https" else None
        made = routes.connect(host, url.port or PORTS[url.scheme], seconds)
        name = host.encode() if host.isascii() else host  # a str would load the IDNA tables
        return context.wrap_socket(made, server_hostname=name) if context else made

    def _context(self, where: str) -> ssl.SSLContext:
        """Return the TLS context, reloading it if the CA file has changed."""
        file = self._ca_file
        try:
            return _trusting(file, file.stat().st_mtime_ns if file else 0)
        except OSError as error:
            raise Permanent(
                f"{where}: cannot use the CA file: {error}",
                cure=f"Restore {file}; bob init wrote it.",
            ) from error


@lru_cache(maxsize=4)
def _trusting(ca_file: Path | None, _version: int) -> ssl.SSLContext:
    """Create a TLS context. Cached, because loading the CA file takes longer than a request."""
    import ssl

    return ssl.create_default_context(cafile=ca_file)


class Unreachable(Temporary):
    """No candidate gave a usable response.

    If `sent` is true, the request may have been applied: read the state before retrying a write.
    """

    def __init__(self, message: str, *, sent: bool, cure: str = "") -> None:
        super().__init__(message, cure=cure)
        self.sent = sent


class Refused(Permanent):
    """The server rejected the request. `status` is the HTTP status, 300 to 499."""

    def __init__(self, message: str, *, status: int, cure: str = "") -> None:
        super().__init__(message, cure=cure)
        self.status = status


class Untrusted(Permanent):
    """The server's certificate is not from a CA that we trust."""


def _untrusted(where: str, host: str, reason: str, ca_file: Path | None) -> BobError:
    """Build the error for a certificate that is untrusted, expired or not yet valid."""
    if "not yet valid" in reason:
        return Permanent(
            f"{where}: the certificate of {host} is not valid yet, according to the local clock",
            cure="Correct the local clock: date",
        )
    if OUTDATED in reason:
        return Permanent(f"{where}: {host}: {reason}", cure=RENEW)
    return Untrusted(
        f"{where}: the certificate of {host} is not trusted: {reason}",
        cure=f"Check that the CA file ({ca_file}) belongs to this cluster. After a CA rotation, "
        "Bob needs SSH access to a server to update it.",
    )


def _keep(sink: BinaryIO, part: bytes, where: str) -> None:
    """Write a response chunk to `sink`. Raises `Permanent` on failure, such as a full disk."""
    try:
        sink.write(part)
        sink.flush()  # surface write errors here, where they get a clear message
    except OSError as error:
        raise Permanent(
            f"{where}: cannot save the response on {socket.gethostname()}: {error.strerror}",
            cure="Free some disk space: df -h",
        ) from error


def leaderless(text: str) -> bool:
    """Return whether an error message means that the servers have no leader."""
    return any(each in text for each in LEADERLESS)


def refusal(where: str, status: int, body: bytes) -> BobError:
    """Build the error for a response with status 300 or above."""
    text = " ".join(body[:400].decode(errors="replace").split())
    message = f"{where}: {status} {text}"
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return Unreachable(message, sent=not leaderless(text))
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        return Unreachable(message, sent=False)
    cure = ""
    if status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        cure = "The token is unknown to this cluster or its policy does not allow this call."
    return Refused(message, status=status, cure=cure)
