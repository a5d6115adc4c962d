"""Deadlines, fail-over and error classes of the HTTP layer, against servers on the loopback."""

from __future__ import annotations

import errno
import io
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from bob.clients.http import Http, Refused, Unreachable
from bob.errors import Permanent

SECRET = "5f9c0e2e-secret"


@dataclass
class Server:
    """A server that gives every request the same answer and remembers what it was asked."""

    status: int = 200
    body: bytes = b"{}"
    address: str = ""
    seen: list[tuple[str, str]] = field(default_factory=list)
    headers: dict[str, str] = field(default_factory=dict)
    release: threading.Event | None = None
    delay: float = 0.0
    pieces: int = 0  # the body comes in so large pieces, without its length beforehand
    hangs_up: bool = False
    hung_up: threading.Event = field(default_factory=threading.Event)
    callers: list[tuple[str, int]] = field(default_factory=list)


@pytest.fixture
def servers() -> Iterator[list[Server]]:
    """Started servers; a test sets what they answer. The last of the three never answers."""
    with ExitStack() as stack:
        made = [Server(), Server(), Server(release=threading.Event())]
        for server in made:
            start(server, stack)
        yield made


def start(server: Server, stack: ExitStack) -> None:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def answer(self) -> None:
            length = int(self.headers.get("Content-Length") or 0)
            self.rfile.read(length)
            server.seen.append((self.command, self.path))
            server.headers = dict(self.headers)
            server.callers.append(self.client_address)
            if server.release is not None:
                server.release.wait(30)
                return
            time.sleep(server.delay)
            self.send_response(server.status)
            self.send_header("X-Index", "42")
            if server.pieces:
                self.send_header("Transfer-Encoding", "chunked")
                self.end_headers()
                self.wfile.write(in_pieces(server.body, server.pieces))
            else:
                self.send_header("Content-Length", str(len(server.body)))
                self.end_headers()
                self.wfile.write(server.body)
            self.close_connection = server.hangs_up

        do_GET = do_PUT = answer  # noqa: N815  names of the base class

        def log_message(self, *_: object) -> None:
            """Keep quiet."""

    class Listener(ThreadingHTTPServer):
        def shutdown_request(self, request: object) -> None:
            super().shutdown_request(request)  # type: ignore[arg-type]
            server.hung_up.set()

        def handle_error(self, *_: object) -> None:
            """Who asked may be gone."""

    listener = Listener(("127.0.0.1", 0), Handler)
    listener.daemon_threads = True
    thread = threading.Thread(target=listener.serve_forever, kwargs={"poll_interval": 0.01})
    thread.start()
    server.address = f"http://127.0.0.1:{listener.server_address[1]}"
    stack.callback(listener.server_close)
    stack.callback(thread.join)
    stack.callback(listener.shutdown)
    if server.release is not None:
        stack.callback(server.release.set)


def in_pieces(body: bytes, size: int) -> bytes:
    """A body as HTTP sends it when its length is not known."""
    pieces = [body[at : at + size] for at in range(0, len(body), size)]
    return b"".join(b"%x\r\n%s\r\n" % (len(each), each) for each in (*pieces, b""))


@pytest.fixture
def closed() -> Iterator[str]:
    """An address where nobody listens."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{probe.getsockname()[1]}"


def http(*addresses: str, timeout: float = 5.0) -> Http:
    return Http(addresses, {"X-Token": SECRET}, None, timeout, "X-Index")


def test_a_body_goes_where_it_is_wanted(servers: list[Server]) -> None:
    servers[0].body = b"a large body"
    sink = io.BytesIO(b"what another one began with")
    assert http(servers[0].address).request("GET", "/v1/x", sink=sink).body == b""
    assert sink.getvalue() == b"a large body"


def test_an_answer_may_come_in_pieces(servers: list[Server]) -> None:
    servers[0].body, servers[0].pieces = b'{"a": "long one"}', 5
    client = http(servers[0].address)
    assert client.request("GET", "/v1/x").json() == {"a": "long one"}
    sink = io.BytesIO()
    client.request("GET", "/v1/x", sink=sink)
    assert sink.getvalue() == servers[0].body
    assert client.request("GET", "/v1/x").json() == {"a": "long one"}


def test_a_file_is_sent_from_where_it_stands(servers: list[Server]) -> None:
    file = io.BytesIO(b"label body")
    file.seek(6)
    http(servers[0].address).request("PUT", "/v1/x", body=file)
    assert servers[0].headers["Content-Length"] == "4"


def test_a_connection_is_used_again_until_the_server_ends_it(servers: list[Server]) -> None:
    client = http(servers[0].address)
    client.request("GET", "/v1/x")
    client.request("PUT", "/v1/x", body=b"1")
    assert len(set(servers[0].callers)) == 1
    servers[0].hangs_up = True
    client.request("GET", "/v1/x")
    assert servers[0].hung_up.wait(5)
    client.request("PUT", "/v1/x", body=b"1")
    assert len(set(servers[0].callers)) == 2


def test_a_daemon_keeps_its_connections_from_thread_to_thread(servers: list[Server]) -> None:
    client = Http([servers[0].address], {}, None, 5.0, "X-Index")
    for _ in range(3):
        thread = threading.Thread(target=client.request, args=("GET", "/v1/x"))
        thread.start()
        thread.join()
    assert len(servers[0].callers) == 3
    assert len(set(servers[0].callers)) == 1


def test_an_answer_that_came_too_late_is_nobody_elses(servers: list[Server]) -> None:
    client = http(servers[0].address, timeout=0.2)
    servers[0].delay, servers[0].body = 0.4, b'"late"'
    with pytest.raises(Unreachable, match="timed out"):
        client.request("GET", "/v1/x")
    servers[0].delay, servers[0].body = 0.0, b'"new"'
    assert client.request("GET", "/v1/x").json() == "new"


def test_a_full_disk_is_no_fault_of_the_server(servers: list[Server]) -> None:
    class Full(io.BytesIO):
        def flush(self) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

    with pytest.raises(Permanent, match="cannot save the response on") as error:
        http(servers[0].address).request("GET", "/v1/x", sink=Full())
    assert "df -h" in error.value.cure


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_a_dead_server_is_passed_over(servers: list[Server], closed: str, method: str) -> None:
    client = http(closed, servers[0].address)
    answer = client.request(method, "/v1/x", body={"a": 1} if method == "PUT" else None)
    assert (answer.status, answer.json(), answer.index) == (200, {}, 42)
    assert servers[0].headers["X-Token"] == SECRET


def test_the_server_that_answered_is_asked_first_next_time(
    servers: list[Server], closed: str
) -> None:
    client = http(closed, servers[0].address, servers[1].address)
    assert client.address == closed
    client.request("GET", "/v1/x")
    client.request("GET", "/v1/y")
    assert client.address == servers[0].address
    assert servers[1].seen == []


def test_a_read_moves_on_from_a_silent_server(servers: list[Server]) -> None:
    client = http(servers[2].address, servers[0].address, timeout=1.0)
    assert client.request("GET", "/v1/x").status == 200
    assert servers[2].seen == [("GET", "/v1/x")]


def test_hundreds_of_candidates_leave_time_for_an_answer(
    servers: list[Server], closed: str
) -> None:
    servers[0].delay = 0.05
    client = http(servers[0].address, *[closed] * 300)
    assert client.request("GET", "/v1/x").status == 200


def test_a_write_that_may_have_happened_is_not_repeated(servers: list[Server]) -> None:
    client = http(servers[2].address, servers[0].address, timeout=0.4)
    with pytest.raises(Unreachable, match="timed out") as error:
        client.request("PUT", "/v1/x", body=b"1")
    assert error.value.sent
    assert servers[0].seen == []


def test_a_write_may_use_the_whole_timeout(servers: list[Server]) -> None:
    client = http(servers[2].address, servers[0].address, timeout=0.6)
    start_time = time.monotonic()
    with pytest.raises(Unreachable):
        client.request("PUT", "/v1/x")
    assert time.monotonic() - start_time > 0.5


def test_the_timeout_covers_all_candidates(servers: list[Server]) -> None:
    client = http(servers[2].address, servers[2].address, servers[2].address, timeout=1.5)
    start_time = time.monotonic()
    with pytest.raises(Unreachable, match="no server responded"):
        client.request("GET", "/v1/x")
    assert 1.4 < time.monotonic() - start_time < 3 * 1.5


def test_a_blocking_read_may_take_longer_than_the_timeout(servers: list[Server]) -> None:
    silent = servers[2]
    assert silent.release is not None
    client = http(silent.address, timeout=0.2)
    start_time = time.monotonic()
    with pytest.raises(Unreachable):
        client.request("GET", "/v1/x", wait=0.5)
    assert time.monotonic() - start_time > 0.6


@pytest.mark.parametrize("method", ["GET", "PUT"])
def test_without_a_leader_the_next_server_is_asked(servers: list[Server], method: str) -> None:
    servers[0].status, servers[0].body = 500, b"No cluster leader"
    client = http(servers[0].address, servers[1].address)
    assert client.request(method, "/v1/x").status == 200
    assert len(servers[0].seen) == len(servers[1].seen) == 1


@pytest.mark.parametrize("method", ["GET", "PUT"])
@pytest.mark.parametrize("said", [b"No cluster leader", b"rpc error: failed to get conn: refused"])
def test_a_patient_client_waits_for_a_leader(
    servers: list[Server], closed: str, method: str, said: bytes
) -> None:
    servers[0].status, servers[0].body = 500, said
    client = http(closed, servers[0].address)
    with pytest.raises(Unreachable) as error:
        client.request(method, "/v1/x")
    assert not error.value.sent
    assert len(servers[0].seen) == 1
    client.patience = 30.0
    chosen = threading.Timer(0.2, lambda: vars(servers[0]).update(status=200, body=b"{}"))
    chosen.start()
    assert client.request(method, "/v1/x").status == 200
    chosen.join()


def test_a_patient_client_asks_again_what_a_server_without_a_leader_holds(
    servers: list[Server],
) -> None:
    server = servers[0]
    server.delay = 1.0
    client = http(server.address, timeout=0.3)
    client.patience = 30.0
    chosen = threading.Timer(0.5, lambda: vars(server).update(delay=0.0))
    chosen.start()
    assert client.request("GET", "/v1/x").status == 200
    server.delay = 1.0
    with pytest.raises(Unreachable) as error:
        client.request("PUT", "/v1/x")
    assert error.value.sent, "it may have been carried out"
    assert server.seen.count(("PUT", "/v1/x")) == 1
    chosen.join()


def test_a_broken_write_is_reported_and_a_broken_read_tried_elsewhere(
    servers: list[Server],
) -> None:
    servers[0].status, servers[0].body = 500, b"rpc error: EOF"
    client = http(servers[0].address, servers[1].address)
    with pytest.raises(Unreachable, match="500 rpc error: EOF") as error:
        client.request("PUT", "/v1/x")
    assert error.value.sent
    assert servers[1].seen == []
    assert client.request("GET", "/v1/x").status == 200


def test_too_many_requests_can_be_tried_again(servers: list[Server]) -> None:
    servers[0].status = 429
    with pytest.raises(Unreachable) as error:
        http(servers[0].address).request("PUT", "/v1/x")
    assert not error.value.sent


@pytest.mark.parametrize(
    ("status", "cure"), [(403, "policy"), (401, "policy"), (400, ""), (404, "")]
)
def test_a_refusal_is_final_and_says_what_and_where(
    servers: list[Server], status: int, cure: str
) -> None:
    servers[0].status, servers[0].body = status, b"Permission denied:\n  key:write"
    with pytest.raises(Refused) as error:
        http(servers[0].address, servers[1].address).request("PUT", "/v1/kv/a")
    assert error.value.status == status
    assert error.value.message == (
        f"PUT {servers[0].address}/v1/kv/a: {status} Permission denied: key:write"
    )
    assert cure in error.value.cure
    assert SECRET not in error.value.message
    assert servers[1].seen == []


def test_an_expected_refusal_is_an_answer(servers: list[Server]) -> None:
    servers[0].status = 404
    assert http(servers[0].address).request("GET", "/v1/x", accept={404}).status == 404


def test_something_else_on_the_port_is_named(servers: list[Server]) -> None:
    servers[0].body = b"<html>"
    answer = http(servers[0].address).request("GET", "/v1/x")
    with pytest.raises(Permanent, match=r"not JSON: b'<html>'"):
        answer.json()


def test_all_dead_servers_are_named(closed: str) -> None:
    with pytest.raises(Unreachable, match="Connection refused") as error:
        http(closed, closed).request("PUT", "/v1/x")
    assert not error.value.sent
    assert error.value.message.count(closed) == 2
    assert "is up" in error.value.cure


def test_the_environment_does_not_redirect_requests(
    servers: list[Server], closed: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("HTTP_PROXY", "http_proxy", "ALL_PROXY"):
        monkeypatch.setenv(name, closed)
    monkeypatch.delenv("NO_PROXY", raising=False)
    monkeypatch.delenv("no_proxy", raising=False)
    assert http(servers[0].address).request("GET", "/v1/x").status == 200


def test_a_redirect_is_not_followed_with_the_token(servers: list[Server]) -> None:
    servers[0].status = 307
    with pytest.raises(Refused, match="307"):
        http(servers[0].address).request("GET", "/v1/x")


@pytest.mark.parametrize("content", [None, "no certificate"])
def test_an_unusable_ca_file_is_named(
    tmp_path: Path, servers: list[Server], content: str | None
) -> None:
    ca_file = tmp_path / "ca.pem"
    if content is not None:
        ca_file.write_text(content)
    secure = servers[0].address.replace("http:", "https:")
    client = Http([secure], {}, ca_file, 1.0, "X-Index")
    with pytest.raises(Permanent, match="cannot use the CA file") as error:
        client.request("GET", "/v1/x")
    assert str(ca_file) in error.value.cure


def test_a_client_needs_an_address() -> None:
    with pytest.raises(ValueError, match="at least one address"):
        http()


@pytest.mark.parametrize(
    ("path", "sent"),
    [
        ("/v1/a name", "/v1/a%20name"),
        ("/v1/ü\r\nX: 1", "/v1/%C3%BC%0D%0AX:%201"),
        ("/a%2Fb", "/a%2Fb"),
    ],
)
def test_a_name_with_any_character_stays_one_in_a_path(
    servers: list[Server], path: str, sent: str
) -> None:
    http(servers[0].address).request("GET", path)
    assert servers[0].seen == [("GET", sent)]
