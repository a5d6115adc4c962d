"""Runs a separate HAProxy for each non-HTTP service, and never reloads it.

After a reload the old worker keeps its connections but stops checking its servers. A database
connection would stay on a failed instance, and be cut when that worker exits. So each service has
its own process, unaffected by other services, and hapsync changes its servers only through the
admin socket.

    haptcp.py LIST CONFIG SOCKETS

LIST has one "name address:port" line per service, and may change at any time. Every HAProxy reads
CONFIG, with SERVICE, DOOR and ADMIN_SOCKET in its environment. SOCKETS is the directory for the
admin sockets.
"""

from __future__ import annotations

import math
import os
import subprocess
import sys
import threading
import time
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import LOG
from sidecars.runtime.process import terminate

LOOK_SECONDS = 0.2  # poll interval for new services and exited processes
UNUSED_SECONDS = 1.0  # poll interval while there are no non-HTTP services
RETRY_SECONDS = 1.0  # delay before restarting a process
GONE_SECONDS = 30.0  # how long a service may be missing from Consul before its connections are cut
STOP_SECONDS = 5.0


class Changes(NamedTuple):
    """The services whose HAProxy to stop, and then those whose HAProxy to start."""

    stop: tuple[str, ...]
    start: tuple[str, ...]


def read(text: str) -> dict[str, str]:
    """Parse the list into an address:port per service. On a conflict, the first service wins."""
    listeners: dict[str, str] = {}
    for words in (line.split() for line in text.splitlines()):
        if len(words) == 2 and words[1] not in listeners.values():
            listeners[words[0]] = words[1]
    return listeners


def plan(
    wanted: Mapping[str, str], running: Mapping[str, str], since: Mapping[str, float], now: float
) -> Changes:
    """Return the changes from `running` to `wanted`, which map services to addresses. Pure.

    `since` holds the time at which a running service left the list, or its process exited.
    """
    taken = {*wanted.values()}
    stop = tuple(
        name
        for name, address in running.items()
        if wanted.get(name, address) != address
        or (name not in wanted and (address in taken or now - since[name] >= GONE_SECONDS))
    )
    start = tuple(
        name
        for name in wanted
        if (name not in running or name in stop)
        and now - since.get(name, -math.inf) >= RETRY_SECONDS
    )
    return Changes(stop, start)


class Proxies(Daemon):
    """One HAProxy for each service in the file `services`."""

    def __init__(self, services: Path, config: Path, sockets: Path) -> None:
        super().__init__()
        self.services, self.config, self.sockets = services, config, sockets
        self.listeners: dict[str, str] = {}
        self._since: dict[str, float] = {}
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        self.sockets.mkdir(mode=0o700, parents=True, exist_ok=True)

    def cycle(self) -> None:
        self.look(read(self.services.read_text()), time.monotonic())

    def pause(self, stop: threading.Event, began: float) -> None:
        stop.wait(LOOK_SECONDS if self.listeners else UNUSED_SECONDS)

    def shutdown(self) -> None:
        for name in list(self.listeners):
            self.stop(name)

    def look(self, wanted: Mapping[str, str], now: float) -> None:
        """Reap exited processes, then stop and start proxies to match `wanted`."""
        for name, process in list(self._running.items()):
            if process.poll() is not None:
                LOG.warning("%s: haproxy exited with status %s", name, process.returncode)
                self._forget(name)
                self._since[name] = now
            elif name in wanted:
                self._since.pop(name, None)
            else:
                self._since.setdefault(name, now)
        changes = plan(wanted, self.listeners, self._since, now)
        for name in changes.stop:
            self.stop(name)
        for name in changes.start:
            self._start(name, wanted[name])

    def stop(self, name: str) -> None:
        """Stop a service's HAProxy, closing all its connections."""
        LOG.info("%s: stopped listening on %s", name, self.listeners[name])
        terminate(self._running[name], STOP_SECONDS)
        self._forget(name)
        self._since.pop(name, None)

    def _start(self, name: str, address: str) -> None:
        LOG.info("%s: listening on %s", name, address)
        # Do not pass on our environment, which contains a Consul token.
        environment = {
            "PATH": os.environ["PATH"],
            "SERVICE": name,
            "DOOR": address,
            "ADMIN_SOCKET": str(self._socket(name)),
        }
        self._running[name] = subprocess.Popen(
            ["haproxy", "-db", "-f", str(self.config)], env=environment
        )
        self.listeners[name] = address

    def _forget(self, name: str) -> None:
        del self._running[name], self.listeners[name]
        self._socket(name).unlink(missing_ok=True)

    def _socket(self, name: str) -> Path:
        return self.sockets / f"tcp-{name}.sock"


if __name__ == "__main__":
    serve(lambda: Proxies(*map(Path, sys.argv[1:4])))
