"""OpenSSH's `ProxyCommand`, as a socket.

fabric's string gateway uses no shell, expands %p to 22, and busy-loops once the command exits.
"""

from __future__ import annotations

import re
import shlex
import socket
import subprocess
import threading
from collections import deque

from bob.clients.ssh_config import Proxy

EXIT_SECONDS = 1.0


class ProxyCommand:
    """A subprocess whose stdin and stdout connect to host:port. Exits when `socket` is closed."""

    def __init__(self, proxy: Proxy, host: str, port: int) -> None:
        tokens = {"h": host, "n": host, "p": str(port), "r": proxy.user}
        line = re.sub(
            "%([hnpr%])", lambda m: "%" if m[1] == "%" else shlex.quote(tokens[m[1]]), proxy.command
        )
        self.socket, theirs = socket.socketpair()
        with theirs:
            self._process = subprocess.Popen(
                ["/bin/sh", "-c", f"exec {line}"],
                stdin=theirs.fileno(),
                stdout=theirs.fileno(),
                stderr=subprocess.PIPE,
            )
        self._errors: deque[bytes] = deque(maxlen=3)
        self._reaper = threading.Thread(target=self._reap, daemon=True)
        self._reaper.start()

    def complaint(self) -> str:
        """Kill the command and return the last lines of its stderr."""
        self.socket.close()
        self._reaper.join(EXIT_SECONDS)
        self._process.kill()
        return " ".join(b"".join(self._errors).decode(errors="replace").split())

    def _reap(self) -> None:
        with self._process:
            self._errors.extend(self._process.stderr or ())
