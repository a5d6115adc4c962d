"""Runs the arrays' cinder-volume in one instance at a time: few drivers are active-active."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from contextlib import suppress
from typing import NoReturn

from sidecars.runtime import consul
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.settings import secrets_directory, token_in

LOCK, TTL_SECONDS = "cinder/arrays", 15


class Keeper(Daemon):
    """Runs a command while it holds the lock, and kills it before its session can expire."""

    interval = 2.0

    def __init__(self, client: consul.Consul, argv: list[str]) -> None:
        super().__init__()
        self._consul, self._argv, self._held = client, argv, ""
        self._session = consul.Session(client, "cinder-arrays", TTL_SECONDS)
        self._child: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        self._session.start()

    def cycle(self) -> None:
        is_fresh = time.monotonic() - self._session.heard < TTL_SECONDS - 2 * self.interval
        session = self._session.id if is_fresh else ""
        if self._child and (session != self._held or self._child.poll() is not None):
            self._kill()
        if session and not self._child:
            with suppress(consul.Unreachable):
                holder = (self._consul.call("GET", f"kv/{LOCK}") or [{}])[0].get("Session", session)
                if holder == session and self._consul.take(LOCK, b"", session):
                    self._child = subprocess.Popen(self._argv, start_new_session=True)
                    self._held = session

    def shutdown(self) -> None:
        self._kill()
        self._session.end()

    def _kill(self) -> None:
        if self._child:
            with suppress(ProcessLookupError):
                os.killpg(self._child.pid, signal.SIGKILL)
            self._child.wait(TTL_SECONDS)
            self._child = None


def main(argv: list[str]) -> NoReturn:
    """Compete for the lock until the task ends."""
    token = token_in(secrets_directory() / "token")
    serve(lambda: Keeper(consul.Consul(consul.AGENT, token, ""), argv))
