"""The manager's tunnel end: sshd gives each cluster one port, and HAProxy routes to it.

All state is in one directory owned by an unprivileged user, and both programs run as that user. A
cluster's key can only forward its own port and run `watch`; an invitation's key runs `join` once.

Several hosts can act as one manager behind a VIP. They share the cluster list through Consul.

Commands of `python3 -m tunnel.manager`:

- `serve FOLDER`: run sshd and HAProxy until stopped
- `join FOLDER NAME`: an invitation's forced command, which reads the cluster's key
- `watch FOLDER NAME`: a cluster's forced command, which probes the tunnel
"""

from __future__ import annotations

import contextlib
import json
import os
import pwd
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import LOG
from sidecars.runtime.process import terminate
from tunnel.clusters import Refused, accept
from tunnel.configs import CHECK_SOCKET, HAPROXY, SSHD, sshd
from tunnel.invitation import GENTLY
from tunnel.kept import changing, clusters, load_settings, write

ASK_SECONDS, ANSWER_SECONDS = 2.0, 5.0
FREE_SECONDS = 5.0
STRAY_SECONDS = 30.0  # time on a host without the VIP before the cluster must reconnect


def connect(folder: Path) -> HTTPConnection:
    """Connect to the local HAProxy. Raises `OSError`."""
    connection = HTTPConnection("localhost", timeout=ANSWER_SECONDS)
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.settimeout(ANSWER_SECONDS)
    try:
        connection.sock.connect(str(folder / CHECK_SOCKET))
    except OSError:
        connection.close()
        raise
    return connection


def ask(folder: Path, host: str) -> str:
    """Probe a cluster through the local HAProxy, as a user would. Returns the error, or ""."""
    try:
        connection = connect(folder)
    except OSError:
        return "the manager's HAProxy is not running"
    return answer(connection, host)


def answer(connection: HTTPConnection, host: str) -> str:
    """Probe a cluster's HAProxy over an open connection. Returns the error, or ""."""
    try:
        connection.request("GET", "/health", headers={"Host": host})
        status = connection.getresponse().status
    except (OSError, HTTPException):
        return "no response through the tunnel"
    finally:
        connection.close()
    if status == 200:
        return ""
    return f"the cluster's HAProxy is unreachable through the tunnel (status {status})"


def say(**what: Any) -> None:
    """Send one JSON line to the cluster's end."""
    sys.stdout.write(json.dumps(what) + "\n")
    sys.stdout.flush()


def join(folder: Path, name: str) -> None:
    """Register the key on stdin for a cluster, if its invitation is still valid."""
    key = sys.stdin.readline(200).strip()
    try:
        with changing(folder) as known:
            known[name] = accept(known.get(name), key, time.time())
    except Refused as error:
        say(refused=str(error))
    else:
        say(joined=name)


def watch(folder: Path, name: str) -> None:
    """Make this the cluster's only connection, and keep reporting the tunnel's health.

    Users connect to the host with the VIP, so a connection to any other host is eventually closed.
    The cluster then reconnects to wherever the manager's name resolves.
    """
    mine, entry = clusters(folder)[name], load_settings(folder).entry
    if os.environ.get("SSH_ORIGINAL_COMMAND") == GENTLY and taken(mine.port):
        say(refused="another node of the cluster holds the tunnel")
        return
    free(folder, name, mine.port)
    say(ready=True)
    limit = time.monotonic() + ANSWER_SECONDS  # the cluster has yet to request its port
    while ask(folder, mine.host) and time.monotonic() < limit:
        time.sleep(0.1)
    stray = time.monotonic() + STRAY_SECONDS
    while (known := clusters(folder).get(name)) and known.key == mine.key:
        began = time.monotonic()
        if entry and began > stray and not ours(entry):
            break
        say(broken=ask(folder, known.host))
        time.sleep(max(ASK_SECONDS + began - time.monotonic(), 0.1))
    else:
        say(refused="the manager has removed this cluster")
        time.sleep(0.5)  # let the message arrive
    os.kill(sshd_above(os.getpid()), signal.SIGTERM)


def cut(folder: Path, *names: str) -> None:
    """Kill the connections of one cluster, or of all, except the current connection."""
    ours = [b"tunnel.manager", b"watch", *(word.encode() for word in (str(folder), *names))]
    for found in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError, ValueError):
            words = (found / "cmdline").read_bytes().split(b"\0")[3:]
            if words[: len(ours)] == ours and int(found.name) != os.getpid():
                os.kill(sshd_above(int(found.name)), signal.SIGKILL)  # even if it is hung


def free(folder: Path, name: str, port: int) -> None:
    """Free a cluster's port by killing its old connections, such as a powered-off host's."""
    cut(folder, name)
    limit = time.monotonic() + FREE_SECONDS
    while taken(port):
        if time.monotonic() > limit:
            say(refused=f"another process on the manager's host uses port {port} of {name}")
            sys.exit(1)
        time.sleep(0.02)


def sshd_above(process: int) -> int:
    """Return the PID of a process's nearest sshd ancestor. Raises `ValueError`."""
    while process > 1:
        status = Path(f"/proc/{process}/status").read_text(encoding="utf-8")
        fields = dict(line.split(":\t", 1) for line in status.splitlines() if ":\t" in line)
        if fields["Name"].startswith("sshd"):
            return process
        process = int(fields["PPid"])
    raise ValueError("it belongs to no sshd")


def ours(address: str) -> bool:
    """Return whether `address` is assigned to this host."""
    with socket.socket() as trial:
        try:
            trial.bind((address, 0))
        except OSError:
            return False
    return True


def taken(port: int) -> bool:
    """Return whether a loopback port is in use."""
    with socket.socket() as trial:
        trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            trial.bind(("127.0.0.1", port))
        except OSError:
            return True
    return False


@dataclass
class Child:
    """A child process that is restarted when it exits."""

    argv: list[str]
    process: subprocess.Popen[bytes] | None = None
    started: float = field(default=-60.0)

    def keep(self, now: float) -> None:
        """Start the process if it is not running, at most once every two seconds."""
        if self.process and self.process.poll() is not None:
            LOG.warning("%s exited with status %s", self.argv[0], self.process.returncode)
            self.process = None
        if self.process is None and now - self.started >= 2:
            self.started = now
            self.process = subprocess.Popen(self.argv)

    def stop(self, seconds: float = 5.0) -> None:
        """Terminate the process, killing it after `seconds`."""
        if self.process and self.process.poll() is None:
            terminate(self.process, seconds)


class Servers(Daemon):
    """Runs sshd, HAProxy and the page of sites. HAProxy reloads when its files change."""

    interval = 0.2

    def __init__(self, folder: Path) -> None:
        super().__init__()
        settings = load_settings(folder)
        write(folder / SSHD, sshd(folder, settings, pwd.getpwuid(os.geteuid()).pw_name))
        with changing(folder):
            pass  # regenerate the files, which another version may have written
        self._folder = folder
        self._sshd = Child(["/usr/sbin/sshd", "-D", "-e", "-f", str(folder / SSHD)])
        self._web = Child(["haproxy", "-W", "-db", "-f", str(folder / HAPROXY)])
        self._page = Child([sys.executable, "-P", "-m", "tunnel.sites.server", str(folder)])
        self._shared = self._has_tokens()
        self._files = [folder / HAPROXY, *map(Path, filter(None, [settings.certificate]))]
        self._loaded = [file.read_bytes() for file in self._files]

    def cycle(self) -> None:
        now = time.monotonic()
        self._sshd.keep(now)
        self._web.keep(now)
        wanted = [file.read_bytes() for file in self._files]
        if wanted != self._loaded and self._web.process and now - self._web.started >= 2:
            self._loaded = wanted
            self._web.process.send_signal(signal.SIGUSR2)
            self._shared = self._shared or self._has_tokens()
        if self._shared:
            self._page.keep(now)

    def _has_tokens(self) -> bool:
        return any(each.token for each in clusters(self._folder).values())

    def shutdown(self) -> None:
        self._sshd.stop()
        cut(self._folder)
        self._page.stop()
        self._web.stop()


def main() -> None:
    """Run the command named in the arguments."""
    what, folder, *more = sys.argv[1:]
    if what == "serve":
        try:
            serve(lambda: Servers(Path(folder)))
        except Refused as error:
            sys.exit(str(error))
    programs: dict[str, Callable[[Path, str], None]] = {"join": join, "watch": watch}
    programs[what](Path(folder), *more)


if __name__ == "__main__":
    main()
