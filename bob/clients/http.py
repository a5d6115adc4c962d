"""HTTPS to the agents' APIs: deadlines, several candidate servers, certificates.

Consul and Nomad answer alike: JSON, an index in a header, plain text as the reason of a refusal.
Errors are sorted by what the caller can do about them.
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

CONNECT_SECONDS = 1.5  # a live server of the same site takes milliseconds, a busy one a second
SHARES = 3  # an equal share for each of hundreds of candidates would be too short for any
PORTS = {"http": 80, "https": 443}
IN_PATHS = "/%!$&'()*+,:;=@~?"  # callers quote the rest where it would mean something
# Texts of both products: the servers choose a leader, and have not carried the request out.
NO_LEADER = "No cluster leader"
LEADERLESS = (NO_LEADER, "Raft leader not found", "failed to get conn")
LEADER_SECONDS = 0.5  # between two questions whether there is one
OUTDATED = "certificate has expired"  # in the words of OpenSSL
RENEW = (
    "Compare the workstation's clock with the hosts' (date). If they agree, the hosts were off "
    "when their certificates were due for renewal: bob init -f cluster.yaml renews them."
)


@dataclass(frozen=True, slots=True)
class Answer:
    """What a server answered: HTTP status, body, and the index for blocking reads (0: none).

    `header` is the text of the header in which the index comes, `digest` that of the header that
    tells the body's checksum ("sha-256=<base64>").
    """

    where: str
    status: int
    body: bytes
    index: int
    header: str = ""
    digest: str = ""

    def json(self) -> Any:
        """The body as JSON. Raises `Permanent` when it is none: then something else answered."""
        try:
            return json.loads(self.body)
        except ValueError as error:
            raise Permanent(
                f"{self.where}: the response is not JSON: {self.body[:80]!r}",
                cure="Check that the address and port are those of the agent.",
            ) from error


class Http:
    """Requests to the first of `addresses` ("https://10.101.0.11:8501") that gives an answer.

    `timeout` (seconds) limits a whole call, whatever the number of candidates. The candidate that
    answered last is asked first. May be used by several threads.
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
        """Seconds for which a request is made again while the servers have no leader; a read also
        when the server that took it gave no good answer."""
        self.library: Any = None  # endpoints of a library that send their requests here
        self.before_write: Callable[[], object] = lambda: None
        """Is called before each request that may change something; what it raises stops it."""
        self.refused_early: Callable[[Http, str, Refused], bool] = lambda *_: False
        """Whether a refusal came from a starting server. With `patience`, it is then retried."""

    @property
    def address(self) -> str:
        """The candidate that answered last, or the first one."""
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
        """Send one request; `body` is bytes, a file to send, or an object to send as JSON.

        Only the candidate at the address `host` is asked, if it is one. A good answer's
        body goes into the empty file `sink` if there is one, and `wait` limits then how long no
        byte of it may come.
        Returns answers with a status below 300 or listed in `accept`. `wait` (seconds) is how long
        the server may hold a blocking read, on top of the timeout. Another candidate is tried when
        the request cannot have been carried out, or only reads. Raises `Unreachable` (connection,
        deadline, 5xx, 429) or `Refused` (other statuses).
        """
        limit = Deadline(self.patience)
        while True:
            try:
                return self._ask_in_turn(method, path, params, body, accept, wait, sink, host)
            except Unreachable as error:
                unsent = not (error.sent or hasattr(body, "read")) and leaderless(error.message)
                # A server may hold a read until there is a leader, for longer than we ask it.
                held = error.sent and method in SAFE_METHODS
                if not (unsent or held) or limit.passed():
                    raise
            except Refused as error:
                may_repeat = not (hasattr(body, "read") or limit.passed())
                if not (may_repeat and self.refused_early(self, path, error)):
                    raise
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
        """What the first candidate says that gives a good answer."""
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
            share = left / min(count - position, SHARES)  # a write has one try, so it may use all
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
        """Ask one server; `limits` are the seconds to connect and to answer."""
        import ssl  # here, since simulations run in a Python that has none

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
                sink.seek(0)  # another candidate may have begun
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
            elif connection is not None:  # what is left of its answer would be taken for another's
                connection.close()
        index = headers.get(self._index_header.lower(), "")
        number = int(index) if index.isdigit() else 0
        return Answer(where, status, body, number, index, headers.get("digest", ""))

    def _kept(self, address: str) -> Connection | None:
        """One that waits for its next request. Another thread may take the last one."""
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
        name = host.encode() if host.isascii() else host  # text would load the IDNA tables
        return context.wrap_socket(made, server_hostname=name) if context else made

    def _context(self, where: str) -> ssl.SSLContext:
        """Whom we trust. Authorities may be replaced."""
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
    """Shared by all clients of a cluster: reading the file takes longer than a request."""
    import ssl

    return ssl.create_default_context(cafile=ca_file)


class Unreachable(Temporary):
    """No candidate gave a usable answer. `sent`: the request may have been carried out.

    After a write with `sent` true the caller reads before it tries again.
    """

    def __init__(self, message: str, *, sent: bool, cure: str = "") -> None:
        super().__init__(message, cure=cure)
        self.sent = sent


class Refused(Permanent):
    """The server understood and said no. `status` is the HTTP status, 300 to 499."""

    def __init__(self, message: str, *, status: int, cure: str = "") -> None:
        super().__init__(message, cure=cure)
        self.status = status


class Untrusted(Permanent):
    """The server's certificate is not from a CA that we trust."""


def _untrusted(where: str, host: str, reason: str, ca_file: Path | None) -> BobError:
    """The error for a server whose certificate is not of our authority, or not valid today."""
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
    """Write a part of an answer into a file. Raises `Permanent` when that cannot hold it."""
    try:
        sink.write(part)
        sink.flush()  # what is held back would fail where nobody tells why
    except OSError as error:
        raise Permanent(
            f"{where}: cannot save the response on {socket.gethostname()}: {error.strerror}",
            cure="Free some disk space: df -h",
        ) from error


def leaderless(text: str) -> bool:
    """Whether a server says that there is nobody who could carry a request out."""
    return any(each in text for each in LEADERLESS)


def refusal(where: str, status: int, body: bytes) -> BobError:
    """The error for an answer that is not the wanted one (status 300 or more)."""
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
