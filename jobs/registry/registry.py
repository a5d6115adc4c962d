"""One instance of the cluster's registry: Debian's docker-registry, with all that the others have.

    python3 -m jobs.registry.registry DATA PEERS TRUST

DATA is the folder of the images, PEERS a file with the address of each instance, TRUST the folder
with this host's certificate and the authority behind it. Hosts pull at one port, where nothing can
be changed, and push at another. Both need a certificate of the cluster; pulls do not with
ANONYMOUS_PULLS=true, since Docker shows none to an address among its insecure registries. An image
that another instance has is copied from there, at the start and ever after: whoever gets a new one
tells the others. While something is missing this instance is not healthy, so the registry's name
leads to the others. It stands alone on the host: no library.
"""

from __future__ import annotations

import http.client
import http.server
import json
import logging
import os
import secrets
import shutil
import signal
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from jobs.registry.copies import COPY_SECONDS, NEWS, Copier, Place, Refused, catch_up, held, tell

LOG = logging.getLogger("registry")
CA, CERTIFICATE, KEY = "ca.pem", "agent.pem", "agent-key.pem"
LOOK_SECONDS = 1.0  # between two looks at docker-registry, and at the others while things change
CALM_SECONDS = 5.0  # between two looks at docker-registry after that
BUSY_SECONDS = 60.0  # an image seldom comes alone
REST_SECONDS = 60.0  # between two looks at the others after that, for what nobody has told
LEAST_SECONDS = 0.2  # between two looks, however much is told
LATE_SECONDS = 30.0  # a new image may be on its way so long; what lacked at the start may not
STOP_SECONDS = 10.0
FETCH_SECONDS = 600.0


@dataclass
class State:
    """What is said of this instance. `fault` is why it does not serve, or empty."""

    fault: str = "it starts"
    late: float | None = None  # since when something is missing
    whole: bool = False  # it had everything once
    looked: float = float("-inf")
    changed: float = float("-inf")  # when something was new or missing last

    def is_due(self, news: bool, now: float) -> bool:
        """Whether to look at the others now. `news`: there is something new."""
        if news or self.fault or self.late is not None:
            self.changed = now
        return now - self.changed < BUSY_SECONDS or now - self.looked >= REST_SECONDS

    def note(self, missing: str, now: float) -> None:
        """Take in what a look at the others found; `missing` says it in words."""
        self.looked = now
        if not missing:
            self.late = None
        elif self.late is None:
            self.late = now
        self.whole = self.whole or not missing
        waits = self.whole and self.late is not None and now - self.late < LATE_SECONDS
        self.fault = "" if waits else missing


@dataclass
class Server:
    """A process of docker-registry. It reads certificates at its start only."""

    data: Path
    address: str
    config: Path
    trust: Path
    state_address: str
    pushes: bool
    _process: subprocess.Popen[bytes] | None = None
    _certificate: bytes = b""
    _way: http.client.HTTPSConnection | None = None

    def keep(self) -> bool:
        """Have it run with the certificate of today; True when it was started."""
        now = (self.trust / CERTIFICATE).read_bytes()
        if self._process and self._process.poll() is None and now == self._certificate:
            return False
        self.stop()
        self._certificate = now
        self.config.write_text(json.dumps(self._document()))
        self.config.chmod(0o600)
        # Not our whole environment: a token for Consul is in it.
        self._process = subprocess.Popen(
            [program(self.data), "serve", str(self.config)], env={"PATH": os.environ["PATH"]}
        )
        return True

    def check(self, tls: ssl.SSLContext) -> None:
        """Raise when it does not answer. The connection is kept: a new one costs much more."""
        if self._way is None:
            host, _, port = self.address.rpartition(":")
            self._way = http.client.HTTPSConnection(
                host, int(port), timeout=COPY_SECONDS, context=tls
            )
        try:
            self._way.request("GET", "/v2/")
            answer = self._way.getresponse()
            answer.read()
        except (OSError, http.client.HTTPException):
            self._way = None
            raise
        if answer.status != http.HTTPStatus.OK:
            raise Refused(f"{self.address}: {answer.status}")

    def stop(self) -> None:
        """End it, with what it sends."""
        self._way = None
        if self._process is None:
            return
        self._process.terminate()
        try:
            self._process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()

    def _document(self) -> dict[str, Any]:
        tls: dict[str, Any] = {
            "certificate": str(self.trust / CERTIFICATE),
            "key": str(self.trust / KEY),
        }
        if self.pushes or os.environ.get("ANONYMOUS_PULLS") != "true":
            tls["clientcas"] = [str(self.trust / CA)]
        news = {
            "name": "news",
            "url": f"http://{self.state_address}{NEWS}",
            "timeout": "3s",
            "threshold": 3,
            "backoff": "1s",
            "ignore": {"mediatypes": ["application/octet-stream"], "actions": ["pull", "mount"]},
        }
        return {
            "version": 0.1,
            "log": {"level": "warn", "accesslog": {"disabled": True}},
            "storage": {
                "filesystem": {"rootdirectory": str(self.data)},
                "delete": {"enabled": self.pushes},
                "maintenance": {"readonly": {"enabled": not self.pushes}},
            },
            "http": {"addr": self.address, "secret": secrets.token_hex(32), "tls": tls},
            "notifications": {"endpoints": [news] if self.pushes else []},
        }


def program(data: Path) -> str:
    """docker-registry of this host, or out of Debian's package on a node that came later.

    The package is not installed: it would start a registry that is open to everybody.
    """
    own = data / "program"
    if found := shutil.which("docker-registry", path=f"{os.environ['PATH']}:{own}/usr/bin"):
        return found
    shutil.rmtree(own, ignore_errors=True)
    own.mkdir()
    for command in (
        ["apt-get", "-q", "update"],
        ["apt-get", "-q", "-oAPT::Sandbox::User=root", "download", "docker-registry"],
        ["sh", "-c", "dpkg-deb -x docker-registry_*.deb . && rm docker-registry_*.deb"],
    ):
        subprocess.run(command, cwd=own, check=True, timeout=FETCH_SECONDS)
    return str(own / "usr/bin/docker-registry")


def credentials(trust: Path) -> ssl.SSLContext:
    """Whom this host trusts, and what it shows of itself."""
    found = ssl.create_default_context(cafile=str(trust / CA))
    found.load_cert_chain(trust / CERTIFICATE, trust / KEY)
    return found


def serve_state(
    address: str, data: Path, state: State, news: threading.Event, pushed: Callable[[], None]
) -> None:
    """Tell Consul how this instance is (/health), and the others what it has (/images).

    `news` is set when another instance says that it has something new, and `pushed` called when our
    own docker-registry says so: all that this can do is to have somebody look a little earlier.
    """

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            fault = state.fault
            if self.path == "/images":
                self._answer(200, json.dumps(held(data)))
            elif self.path == NEWS:
                news.set()
                self._answer(200, "")
            else:
                self._answer(503 if fault else 200, fault or "has all images")

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self._answer(200, "")
            pushed()

        def _answer(self, status: int, text: str) -> None:
            content = text.encode()
            with suppress(ConnectionError):  # who asked may not have waited
                self.send_response(status)
                self.send_header("Content-Length", str(len(content)))
                self.end_headers()
                self.wfile.write(content)

        def log_message(self, *_: object) -> None:
            """Consul asks every second."""

    host, _, port = address.rpartition(":")
    server = http.server.ThreadingHTTPServer((host, int(port)), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def main(data: Path, peers: Path, trust: Path, pull: str, push: str, state_address: str) -> None:
    """Until somebody ends us. The last three are addresses of this instance."""
    data.mkdir(mode=0o700, parents=True, exist_ok=True)
    state, news = State(), threading.Event()
    servers = [
        Server(data, address, peers.with_name(f"{name}.json"), trust, state_address, name == "push")
        for name, address in (("pull", pull), ("push", push))
    ]
    mine, _, port = pull.rpartition(":")
    state_port = int(state_address.rpartition(":")[2])

    def others() -> list[str]:
        return [host for host in peers.read_text().split() if host != mine]

    serve_state(state_address, data, state, news, lambda: tell(others(), state_port))
    try:
        while True:
            started = [server.keep() for server in servers]
            if any(started):
                tls = credentials(trust)
            try:
                for server in servers:
                    server.check(tls)
                told_so = news.is_set()
                news.clear()
                if state.is_due(told_so, time.monotonic()):
                    sources = {host: Place(f"{host}:{port}", tls) for host in others()}
                    missing = catch_up(Copier(data, Place(push, tls)), sources, state_port)
                    state.note(missing, time.monotonic())
            except (OSError, http.client.HTTPException, Refused) as error:
                state.fault = f"docker-registry does not answer: {error}"
            time.sleep(LEAST_SECONDS)
            calm = time.monotonic() - state.changed >= BUSY_SECONDS and not state.fault
            news.wait((CALM_SECONDS if calm else LOOK_SECONDS) - LEAST_SECONDS)
    finally:
        for server in servers:
            server.stop()


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    main(
        *map(Path, sys.argv[1:4]),
        *(os.environ[f"NOMAD_ADDR_{port}"] for port in ("registry", "push", "state")),
    )
