"""The load balancer of the job, rendered from a real catalog, in front of real instances."""

from __future__ import annotations

import http.client
import json
import os
import ssl
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from bob.acme import client
from bob.clients.consul import Consul
from bob.errors import Permanent
from bob.keys import ACME_CHALLENGE_KEY
from bob.services.catalogue import Catalogue
from bob.services.tls.own_certificate import handshake
from bob.waiting import wait_for
from tests.contract import certificates
from tests.contract.clients.loopback_agents import free_ports
from tests.contract.sidecars.haproxy.rendering import SECONDS, deregister_all, register, render
from tests.pebble import pebble

PARAMETERS = "config/haproxy/params/"
ROUTED, TLS = "routed-by-haproxy", "haproxy-tls"


class Echo(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        seen = {"path": self.path, "proto": self.headers["X-Forwarded-Proto"]}
        seen |= {"cookie": self.headers["Cookie"]} if "Cookie" in self.headers else {}
        body = json.dumps(seen | {"tls": isinstance(self.connection, ssl.SSLSocket)}).encode()
        self.send_response(200)
        self.send_header("Set-Cookie", "session=1; HttpOnly")
        self.send_header("Set-Cookie", "other=2; Secure")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.send_response(int(self.path[-3:]))
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def instance(directory: Path, authority: str = "", name: str = "") -> Iterator[int]:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Echo)
    server.handle_error = lambda *_: None
    if authority:
        file = directory / f"{authority}-{name}.instance"
        file.write_text(certificates.bundle(authority, f"{name}.service.consul"))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(file)
        server.socket = context.wrap_socket(server.socket, True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
    try:
        yield server.server_port
    finally:
        server.shutdown()
        server.server_close()


class Balancer:
    def __init__(self, consul: Consul, directory: Path) -> None:
        self.consul, self.directory = consul, directory
        self.plain, self.https, internal = free_ports(3)
        certificates.for_load_balancer(directory)
        consul.kv.put(f"{PARAMETERS}https_port", str(self.https))
        self.environment = {
            "PATH": os.environ["PATH"],
            "NOMAD_IP_http": "127.0.0.1",
            "NOMAD_ADDR_http": f"127.0.0.1:{self.plain}",
            "NOMAD_ADDR_internal": f"127.0.0.1:{internal}",
            "NOMAD_PORT_internal": str(internal),
            "NOMAD_TASK_DIR": str(directory),
            "NOMAD_SECRETS_DIR": str(directory),
            "HEALTH_PATH": "/health",
            "ADMIN_SOCKET": str(directory / "admin.sock"),
            "RELOAD": Catalogue().text("haproxy", "reload.sh"),
        }
        self.trust = ssl.create_default_context(
            cadata=certificates.ca("public").certificate.decode()
        )

    @contextmanager
    def running(self) -> Iterator[None]:
        text = Catalogue().text("haproxy", "templates/haproxy.cfg")
        render(self.consul, text, self.directory, self.environment).rename(
            self.directory / "haproxy.cfg"
        )
        argv = ["/bin/sh", "-c", Catalogue().text("haproxy", "start.sh")]
        process = subprocess.Popen(argv, env=self.environment)
        try:
            wait_for((self.directory / "admin.sock").exists, what="it runs", deadline=SECONDS)
            yield
        finally:
            process.terminate()
            process.wait()

    def connect(self, *, tls: bool) -> http.client.HTTPConnection:
        how = {"timeout": SECONDS, "source_address": ("127.0.0.2", 0)}
        if tls:
            return http.client.HTTPSConnection("localhost", self.https, context=self.trust, **how)
        return http.client.HTTPConnection("127.0.0.1", self.plain, **how)

    def get(self, path: str, *, tls: bool, **headers: str) -> tuple[int, bytes, list[str]]:
        with closing(self.connect(tls=tls)) as connection:
            connection.request("GET", path, headers=headers)
            answer = connection.getresponse()
            return answer.status, answer.read(), answer.headers.get_all("Set-Cookie", [])

    def certificate(self) -> bytes:
        with closing(self.connect(tls=True)) as connection:
            connection.connect()
            return connection.sock.getpeercert(True)


@pytest.fixture
def balancer(brisk_consul: Consul, tmp_path: Path) -> Iterator[Balancer]:
    yield Balancer(brisk_consul, tmp_path)
    deregister_all(brisk_consul)
    brisk_consul.kv.delete(ACME_CHALLENGE_KEY)
    for name in ("https_port", "plain_http"):
        brisk_consul.kv.delete(PARAMETERS + name)


def test_an_instance_hears_how_its_user_came_and_cookies_follow(balancer: Balancer) -> None:
    with instance(balancer.directory, "internal", "api") as port:
        register(balancer.consul, "api", "127.0.0.1", port, ROUTED, TLS)
        with balancer.running():
            _, body, cookies = balancer.get("/api/v3", tls=True, **{"X-Forwarded-Proto": "http"})
            assert json.loads(body) == {"path": "/v3", "proto": "https", "tls": True}
            assert cookies == ["session=1; HttpOnly; Secure", "other=2; Secure"]
            _, body, cookies = balancer.get("/api/v3", tls=False)
            assert json.loads(body) == {"path": "/v3", "proto": "http", "tls": True}
            assert cookies[0] == "session=1; HttpOnly"


@pytest.mark.parametrize(("authority", "name"), [("public", "api"), ("internal", "other")])
def test_an_instance_with_a_wrong_certificate_gets_no_request(
    balancer: Balancer, authority: str, name: str
) -> None:
    with instance(balancer.directory, authority, name) as port:
        register(balancer.consul, "api", "127.0.0.1", port, ROUTED, TLS)
        with balancer.running():
            assert balancer.get("/api/", tls=True)[0] == 503


def test_a_burst_waits_in_the_load_balancer(
    balancer: Balancer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It lasts longer than the connect timeout, which is also the queue's by default."""
    workers, answer = threading.Semaphore(2), Echo.do_GET

    def busy(request: Echo) -> None:
        if not workers.acquire(blocking=False):
            return request.send_error(500)
        time.sleep(0.15)
        workers.release()
        return answer(request)

    monkeypatch.setattr(Echo, "do_GET", busy)
    with instance(balancer.directory, "internal", "api") as port:
        register(balancer.consul, "api", "127.0.0.1", port, ROUTED, TLS, "haproxy-maxconn=2")
        with balancer.running(), ThreadPoolExecutor(20) as pool:
            statuses = pool.map(lambda _: balancer.get("/api/", tls=True)[0], range(20))
            assert [*statuses] == [200] * 20


def test_the_last_instance_is_kept_while_its_handshakes_are_slow(
    balancer: Balancer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As on a host with saturated CPUs: its kernel accepts connections, and TLS has to wait."""
    woken, setup = threading.Event(), Echo.setup

    def starved(request: Echo) -> None:
        woken.wait(SECONDS)
        setup(request)

    monkeypatch.setattr(Echo, "setup", starved)
    with instance(balancer.directory, "internal", "api") as port:
        register(balancer.consul, "api", "127.0.0.1", port, ROUTED, TLS)
        with balancer.running(), ThreadPoolExecutor(4) as pool:
            statuses = pool.map(lambda _: balancer.get("/api/", tls=True)[0], range(4))
            time.sleep(3.5)
            woken.set()
            assert [*statuses] == [200] * 4


def test_during_an_upgrade_instances_with_and_without_tls_serve(balancer: Balancer) -> None:
    with (
        instance(balancer.directory, "internal", "api") as new,
        instance(balancer.directory) as old,
    ):
        register(balancer.consul, "api", "127.0.0.1", new, ROUTED, TLS)
        register(balancer.consul, "api", "127.0.1", old, ROUTED)  # the same address, another id
        with balancer.running():
            seen = {json.loads(balancer.get("/api/", tls=True)[1])["tls"] for _ in range(4)}
            assert seen == {True, False}


def test_the_requests_for_one_image_reach_one_instance(balancer: Balancer) -> None:
    def reached(image: int) -> frozenset[bool]:
        paths = (f"/api/v2/images/{image}{end}" for end in ("", "/stage", "/import", "?a=b"))
        return frozenset(json.loads(balancer.get(path, tls=True)[1])["tls"] for path in paths)

    with (
        instance(balancer.directory, "internal", "api") as one,
        instance(balancer.directory) as other,
    ):
        register(balancer.consul, "api", "127.0.0.1", one, ROUTED, TLS, "haproxy-sticky-path=3")
        register(balancer.consul, "api", "127.0.1", other, ROUTED)
        with balancer.running():
            assert set(map(reached, range(12))) == {frozenset({True}), frozenset({False})}


def test_with_plain_http_off_only_the_health_check_answers_there(balancer: Balancer) -> None:
    balancer.consul.kv.put(f"{PARAMETERS}plain_http", "false")
    with instance(balancer.directory) as port:
        register(balancer.consul, "web", "127.0.0.1", port, ROUTED, "haproxy-port=5000")
        with balancer.running():
            status, body, _ = balancer.get("/web/", tls=False, **{"X-Forwarded-Proto": "https"})
            assert (status, b"Use HTTPS" in body) == (403, True)
            assert balancer.get("/health", tls=False)[0] == 200
            assert balancer.get("/web/", tls=True)[0] == 200
    assert ":5000" not in (balancer.directory / "haproxy.cfg").read_text()


def test_new_certificates_are_served_and_no_request_is_dropped(balancer: Balancer) -> None:
    answers: list[object] = []
    over = threading.Event()

    def ask() -> None:
        while not over.is_set():
            try:
                answers.append(balancer.get("/web/", tls=True)[0])
            except (OSError, http.client.HTTPException) as error:
                answers.append(error)

    with instance(balancer.directory) as port:
        register(balancer.consul, "web", "127.0.0.1", port, ROUTED)
        with balancer.running():
            asker = threading.Thread(target=ask)
            asker.start()
            try:
                for _ in range(3):
                    before = balancer.certificate()
                    new = balancer.directory / "new"
                    new.write_text(certificates.bundle("public", "localhost"))
                    new.rename(balancer.directory / "public.pem")
                    argv = ["/bin/sh", "-c", balancer.environment["RELOAD"]]
                    subprocess.run(argv, env=balancer.environment, check=True, timeout=SECONDS)
                    wait_for(
                        lambda old=before: balancer.certificate() != old,
                        what="the new certificate", deadline=SECONDS,
                    )  # fmt: skip
            finally:
                over.set()
                asker.join()
    assert set(answers) == {200}


def test_an_acme_ca_validates_the_load_balancer_and_issues(balancer: Balancer) -> None:
    host, account = "127.0.0.80", client.new_key()
    balancer.environment["NOMAD_IP_http"] = host
    balancer.consul.kv.put(ACME_CHALLENGE_KEY, client.thumbprint(account))
    with pebble(balancer.directory) as ca, balancer.running():
        wanted = ca.model_copy(update={"host": host, "email": "ops@example.net"})
        first, renewed = (client.order(wanted, account, {}) for _ in range(2))
        assert first.key != renewed.key
        handshake(renewed, wanted.ca, host)
        with pytest.raises(Permanent, match=f"could not validate {host}: .*key authorization"):
            client.order(wanted, client.new_key(), {})
        with pytest.raises(Permanent, match="is not trusted"):
            client.order(wanted.model_copy(update={"ca": ""}), account, {})


def test_a_host_with_many_cpus_gets_few_threads(balancer: Balancer) -> None:
    balancer.environment["attr.cpu.numcores"] = "64"
    with balancer.running():
        assert "\n  nbthread 8\n" in (balancer.directory / "loaded.cfg").read_text()
        assert balancer.get("/health", tls=True)[0] == 200


def test_no_service_gets_the_consoles_cookie(balancer: Balancer) -> None:
    with instance(balancer.directory) as port:
        register(balancer.consul, "web", "127.0.0.1", port, ROUTED)
        with balancer.running():
            for sent, passed in (("a=1; __Host-bob=x-_y; b=2", "a=1; b=2"), ("__Host-bob=x", "")):
                assert (
                    json.loads(balancer.get("/web/", tls=True, Cookie=sent)[1])["cookie"] == passed
                )


@pytest.mark.parametrize(
    ("service", "good", "bad"), [("keystone", 201, 401), ("horizon", 302, 200)]
)
def test_failed_logins_are_limited_by_address_but_never_for_services(balancer, service, good, bad):
    def post(status, port=balancer.https, source="127.0.0.2"):
        how = {
            "timeout": SECONDS,
            "source_address": (source, 0),
            "context": ssl._create_unverified_context(),
        }
        with closing(http.client.HTTPSConnection("127.0.0.1", port, **how)) as connection:
            connection.request("POST", f"/{service}/auth/{status}")
            return connection.getresponse().status

    with instance(balancer.directory) as port:
        register(balancer.consul, service, "127.0.0.1", port, ROUTED)
        with balancer.running():
            assert {post(good) for _ in range(60)} == {good}
            assert [post(bad) for _ in range(60)].count(bad) in range(50, 56)
            assert post(good, source="127.0.0.3") == good
            assert post(good, int(balancer.environment["NOMAD_PORT_internal"])) == good


@pytest.mark.parametrize("headers", [{}, {"User-Agent": "keystonemiddleware"}])
def test_only_the_s3_gateway_keeps_no_idle_connection_to_keystone(balancer, headers):
    """The gateway sends no User-Agent."""
    internal = int(balancer.environment["NOMAD_PORT_internal"])
    how = {"timeout": SECONDS, "context": ssl._create_unverified_context()}
    with instance(balancer.directory) as port:
        register(balancer.consul, "keystone", "127.0.0.1", port, ROUTED)
        with (
            balancer.running(),
            closing(http.client.HTTPSConnection("127.0.0.1", internal, **how)) as connection,
        ):
            connection.request("POST", "/keystone/200", headers=headers)
            answer = connection.getresponse()
            assert (answer.status, answer.will_close) == (200, not headers)
