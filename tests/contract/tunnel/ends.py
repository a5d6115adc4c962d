"""Runs both ends of a tunnel on loopback, with a real sshd and HAProxy."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import requests

from bob.clients.consul import Consul
from bob.tunnels import manager_host
from bob.tunnels.manager import Folder, invite
from bob.tunnels.manager_host import key_pair
from bob.waiting import wait_for
from tests.contract.clients.loopback_agents import free_ports
from tunnel.clusters import Settings
from tunnel.invitation import key_file
from tunnel.ssh import Manager

ROOT = Path(__file__).parents[3]
# One account per xdist worker: a worker's teardown deletes it while others may still run.
USER = f"bob-tunnel-test-{os.environ.get('PYTEST_XDIST_WORKER', '0')}"
SOON = 30.0
DOMAIN = "clusters.test"


class Service(BaseHTTPRequestHandler):
    """A backend behind the cluster's HAProxy."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        size = int(self.path.rpartition("=")[2]) if "bytes=" in self.path else 0
        body = (
            b"x" * size
            or " ".join(
                (self.path, self.headers["Host"], self.headers["X-Forwarded-Proto"] or "-")
            ).encode()
        )
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Nothing."""


@contextmanager
def web(port: int = 0) -> Iterator[int]:
    server = ThreadingHTTPServer(("127.0.0.1", port), Service)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield server.server_port
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


@contextmanager
def running(argv: list[str], log: Path, **environment: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program in its own process group, which is killed if it ignores SIGTERM."""
    with log.open("ab") as output:
        process = subprocess.Popen(
            argv, stdout=output, stderr=output, env={**os.environ, **environment},
            start_new_session=True, cwd="/",
        )  # fmt: skip
    try:
        yield process
    finally:
        process.terminate()
        try:
            process.wait(20)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


@dataclass
class Site:
    """A manager's end, and what nodes of clusters need to reach it."""

    folder: Path
    scratch: Path
    settings: Settings
    consul: Consul
    consul_port: int
    token: str
    entry: int
    stack: ExitStack = field(default_factory=ExitStack)

    def serve(self) -> ExitStack:
        """Run the manager's end."""
        stack = ExitStack()
        command = manager_host.foreground(self.folder, USER)
        stack.enter_context(running(command, self.scratch / "manager.log"))
        for port in (self.settings.port, self.settings.web_port):
            wait_for(lambda port=port: listens(port), what=f"port {port}", deadline=SOON)
        return stack

    def invite(self, name: str) -> Manager:
        invitation = invite(Folder(self.folder), name)
        return Manager(invitation, key_pair(), key_pair(invitation.login))

    @contextmanager
    def node(self, name: str, *managers: Manager, entry: int = 0) -> Iterator[subprocess.Popen]:
        """The program of a node of the cluster; the managers can be changed in its file."""
        folder = self.scratch / name
        folder.mkdir(exist_ok=True)
        (folder / "token").write_text(self.token)
        self.know(name, *managers)
        (health,) = free_ports(1)
        settings = {
            "node": name,
            "entry": f"127.0.0.1:{entry or self.entry}",
            "health": f"127.0.0.1:{health}",
            "consul": f"http://127.0.0.1:{self.consul_port}",
            "token": str(folder / "token"),
            "managers": str(folder / "managers"),
            "folder": str(folder / "ssh"),
        }
        (folder / "settings").write_text(json.dumps(settings))
        argv = [sys.executable, "-m", "tunnel.node", str(folder / "settings")]
        with running(argv, folder / "log", PYTHONPATH=str(ROOT)) as process:
            yield process

    def know(self, node: str, *managers: Manager) -> None:
        text = json.dumps([one.dump() for one in managers])
        part = self.scratch / node / "part"
        part.write_text(text)
        part.rename(self.scratch / node / "managers")

    def get(self, cluster: str, path: str = "/keystone/v3") -> requests.Response:
        """As a user of the manager."""
        url = f"http://127.0.0.1:{self.settings.web_port}{path}"
        with requests.Session() as session:
            session.trust_env = False
            return session.get(url, headers={"Host": f"{cluster}.{DOMAIN}"}, timeout=15)

    def log(self, node: str) -> str:
        """What the program of a node said."""
        return (self.scratch / node / "log").read_text()

    def reaches(self, cluster: str) -> bool:
        return self.get(cluster).ok

    def said(self, of: Manager) -> tuple[str, str]:
        """State and output of the check in Consul."""
        found = [c for c in self.consul.catalog.checks() if c.service_name == of.service]
        return (found[0].status, found[0].output) if found else ("", "")

    def await_said(self, of: Manager, words: str, seconds: float = SOON) -> str:
        wait_for(lambda: re.search(words, self.said(of)[1]), what=words, deadline=seconds)
        return self.said(of)[0]

    def ssh(self, key: bytes, *words: str, seconds: float = 15) -> subprocess.CompletedProcess[str]:
        """OpenSSH as a thief of a key would use it."""
        file = self.scratch / f"key-{uuid.uuid4()}"
        file.touch(0o600)
        file.write_text(key_file(key))
        argv = [
            "ssh", "-F", "none", "-i", str(file), "-p", str(self.settings.port), "-l", USER,
            "-o", "BatchMode=yes", "-o", "IdentitiesOnly=yes", "-o", "StrictHostKeyChecking=no",
            "-o", "UserKnownHostsFile=/dev/null", "-o", "ExitOnForwardFailure=yes",
        ]  # fmt: skip
        return subprocess.run(
            [*argv, *words], capture_output=True, text=True, timeout=seconds,
            stdin=subprocess.DEVNULL, check=False,
        )  # fmt: skip


def listens(port: int) -> bool:
    with socket.socket() as trial:
        trial.settimeout(1)
        return trial.connect_ex(("127.0.0.1", port)) == 0


@contextmanager
def other_end(site: Site) -> Iterator[Site]:
    """Another manager."""
    folder = Path(tempfile.mkdtemp(prefix="bob-tunnel-test-", dir="/var/lib"))
    ssh, users = free_ports(2)
    settings = replace(site.settings, port=ssh, web_port=users)
    try:
        manager_host.prepare(settings, None, folder, USER)
        made = replace(site, folder=folder, settings=settings)
        made.stack = made.serve()
        yield made
        made.stack.close()
    finally:
        shutil.rmtree(folder, ignore_errors=True)
