"""One instance of the cluster's registry: Debian's docker-registry, plus replication.

    registry.py DATA PEERS TRUST

DATA is the image directory, PEERS a file with each instance's address, and TRUST the directory with
this host's certificate and its CA. Hosts pull from a read-only port and push to another. Both
require a cluster certificate. ANONYMOUS_PULLS=true waives that for pulls, since Docker presents
none to an address listed among its insecure registries.

Images are copied from the peers at startup and continually afterwards, and an instance that
receives a push notifies the others. An instance with missing images is unhealthy, so the registry's
name resolves to the others.
"""

from __future__ import annotations

import http.client
import json
import os
import secrets
import shutil
import ssl
import subprocess
import sys
import threading
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sidecars.registry.copies import (
    COPY_SECONDS,
    NEWS,
    Copier,
    Place,
    Refused,
    catch_up,
    held,
    tell,
)
from sidecars.registry.repair import repair
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.files import write_durably
from sidecars.runtime.process import terminate
from sidecars.runtime.settings import address_of

PUSHED = "/pushed"
CA, CERTIFICATE, KEY = "ca.pem", "agent.pem", "agent-key.pem"
LOOK_SECONDS = 1.0  # poll interval for docker-registry and the peers while busy
CALM_SECONDS = 5.0  # poll interval for docker-registry while idle
BUSY_SECONDS = 60.0  # stay busy this long after a change, as pushes come in bursts
REST_SECONDS = 60.0  # poll interval for the peers while idle, in case a notification was lost
LEAST_SECONDS = 0.2  # minimum poll interval, however many notifications arrive
LATE_SECONDS = 30.0  # grace period for copying a new image; there is none at startup
STOP_SECONDS = 10.0
FETCH_SECONDS = 600.0


@dataclass
class State:
    """This instance's replication state. `fault` says why it is unhealthy, or is empty."""

    fault: str = "starting"
    late: float | None = None  # when images were first found missing
    whole: bool = False  # has caught up at least once
    looked: float = float("-inf")
    changed: float = float("-inf")  # when an image was last new or missing

    def is_due(self, news: bool, now: float) -> bool:
        """Return whether to poll the peers now. `news` means that a peer has notified us."""
        if news or self.fault or self.late is not None:
            self.changed = now
        return now - self.changed < BUSY_SECONDS or now - self.looked >= REST_SECONDS

    def note(self, missing: str, now: float) -> None:
        """Record the result of a replication pass. `missing` is its error message, or ""."""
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
    """A docker-registry process. It reads its certificates only at startup."""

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
        """Restart the process if it is down or its certificate changed; return True if so."""
        now = (self.trust / CERTIFICATE).read_bytes()
        if self._process and self._process.poll() is None and now == self._certificate:
            return False
        self.stop()
        self._certificate = now
        write_durably(self.config, json.dumps(self._document()), 0o600)
        # Do not pass on our environment, which contains a Consul token.
        self._process = subprocess.Popen(
            [program(self.data), "serve", str(self.config)], env={"PATH": os.environ["PATH"]}
        )
        return True

    def check(self, tls: ssl.SSLContext) -> None:
        """Raise unless the registry responds. Reuses the connection, as a new one is costly."""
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
        """Stop the process, aborting any transfers."""
        self._way = None
        if self._process:
            terminate(self._process, STOP_SECONDS)

    def _document(self) -> dict[str, Any]:
        tls: dict[str, Any] = {
            "certificate": str(self.trust / CERTIFICATE),
            "key": str(self.trust / KEY),
        }
        if self.pushes or os.environ.get("ANONYMOUS_PULLS") != "true":
            tls["clientcas"] = [str(self.trust / CA)]
        news = {
            "name": "news",
            "url": f"http://{self.state_address}{PUSHED}",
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
    """Return the path of docker-registry, unpacking Debian's package if the host lacks it.

    That happens on nodes that joined later. The package is not installed, because it would start an
    unauthenticated registry.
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
    """Return a TLS client context with the cluster's CA and this host's certificate."""
    found = ssl.create_default_context(cafile=str(trust / CA))
    found.load_cert_chain(trust / CERTIFICATE, trust / KEY)
    return found


class Registry(Daemon):
    """Runs both docker-registry processes and replicates from the other instances."""

    interruptible = True

    def __init__(self, data: Path, peers: Path, trust: Path) -> None:
        super().__init__(address_of("state"))
        self._data, self._peers, self._trust = data, peers, trust
        self._pull, self._push = address_of("registry"), address_of("push")
        self._state_port = int(self.health_address.rpartition(":")[2])
        self._state, self._news = State(), threading.Event()
        self._tls = credentials(trust)
        self._servers = [
            Server(
                data,
                address,
                peers.with_name(f"{name}.json"),
                trust,
                self.health_address,
                pushes=name == "push",
            )
            for name, address in (("pull", self._pull), ("push", self._push))
        ]

    def start(self) -> None:
        self._data.mkdir(mode=0o700, parents=True, exist_ok=True)

    def cycle(self) -> None:
        started = [server.keep() for server in self._servers]
        if any(started):
            self._tls = credentials(self._trust)
        try:
            for server in self._servers:
                server.check(self._tls)
            notified = self._news.is_set()
            self._news.clear()
            if self._state.is_due(notified, time.monotonic()):
                self._state.note(self._replicate(), time.monotonic())
        except (OSError, http.client.HTTPException, Refused) as error:
            self._state.fault = f"docker-registry is not responding: {error}"

    def pause(self, stop: threading.Event, began: float) -> None:
        time.sleep(LEAST_SECONDS)
        calm = time.monotonic() - self._state.changed >= BUSY_SECONDS and not self._state.fault
        self._news.wait((CALM_SECONDS if calm else LOOK_SECONDS) - LEAST_SECONDS)

    def shutdown(self) -> None:
        for server in self._servers:
            server.stop()

    def health(self, path: str) -> tuple[int, str]:
        """Serve health checks, the image list for peers, and notifications.

        Notifications are unauthenticated, since all they can do is start the next replication
        earlier.
        """
        if path == "/images":
            return 200, json.dumps(held(self._data))
        if path == NEWS:
            self._news.set()
        elif path == PUSHED:
            tell(self._others(), self._state_port)
        elif fault := self._state.fault:
            return 503, fault
        return 200, "has all images"

    def _others(self) -> list[str]:
        own = self._pull.rpartition(":")[0]
        return [host for host in self._peers.read_text().split() if host != own]

    def _replicate(self) -> str:
        try:
            repair(self._data)
        except OSError as error:
            return f"cannot repair a damaged file: {error}"
        port = self._pull.rpartition(":")[2]
        sources = {host: Place(f"{host}:{port}", self._tls) for host in self._others()}
        return catch_up(Copier(self._data, Place(self._push, self._tls)), sources, self._state_port)


if __name__ == "__main__":
    serve(lambda: Registry(*map(Path, sys.argv[1:4])))
