"""Run a haproxy of its own for each service that is not HTTP, and never reload one of them.

After a reload the old worker goes on with its connections but no longer checks its servers: a
connection to a database would stay with an instance that failed, and end with that worker. So each
service has a process whose servers are changed over its admin socket alone, by hapsync, and what
happens to other services does not touch it.

    haptcp.py LIST CONFIG SOCKETS

LIST has a line for each service, "name address:port", and is read whenever it changes. CONFIG is
what each haproxy reads, with SERVICE, DOOR and ADMIN_SOCKET in the environment. SOCKETS is the
folder of the admin sockets.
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

LOOK_SECONDS = 0.2  # how soon a new service, or a process that ended, is seen
UNUSED_SECONDS = 1.0  # the same while there is no such service
RETRY_SECONDS = 1.0  # between the end of a process and its next start
GONE_SECONDS = 30.0  # a service may be missing in Consul so long before its connections are cut
STOP_SECONDS = 5.0


class Changes(NamedTuple):
    """Services whose haproxy is stopped, and then those whose haproxy is started."""

    stop: tuple[str, ...]
    start: tuple[str, ...]


def read(text: str) -> dict[str, str]:
    """The address:port of each service. An address belongs to the first service that names it."""
    listeners: dict[str, str] = {}
    for words in (line.split() for line in text.splitlines()):
        if len(words) == 2 and words[1] not in listeners.values():
            listeners[words[0]] = words[1]
    return listeners


def plan(
    wanted: Mapping[str, str], running: Mapping[str, str], since: Mapping[str, float], now: float
) -> Changes:
    """The changes that lead to `wanted`. Both map services to listen addresses. Pure.

    `since` tells when a service went whose process runs, or when a process ended by itself.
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
        """Notice who ended and who went, and make the processes those of `wanted`."""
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
        """End the haproxy of a service, and every connection through it."""
        LOG.info("%s: stopped listening on %s", name, self.listeners[name])
        terminate(self._running[name], STOP_SECONDS)
        self._forget(name)
        self._since.pop(name, None)

    def _start(self, name: str, address: str) -> None:
        LOG.info("%s: listening on %s", name, address)
        # Not our whole environment: a token for Consul is in it.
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
