"""The manager's tunnel end, run by Nomad on each cluster host as the service `tunnel-end`.

Usage: `bob-agent --part bob.tunnels SETTINGS`

A VIP determines which host the clusters and users connect to. All hosts share the host key and the
cluster list, so any of them will do, and two hosts claiming the VIP at once is harmless.
"""

from __future__ import annotations

import os
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from bob import logs
from bob.errors import BobError
from bob.tunnels import manager_host
from sidecars.runtime.consul import Unreachable
from sidecars.runtime.daemon import Daemon, serve
from sidecars.runtime.log import StateLog
from sidecars.runtime.settings import load, with_paths
from tunnel import kept
from tunnel.clusters import Refused, Settings
from tunnel.configs import HOST_KEY
from tunnel.invitation import KEY_BYTES, key_file, public_line
from tunnel.manager import Child, taken

END_SECONDS = 12.0
PATHS = "/usr/sbin:/usr/bin:/sbin:/bin"
NO_ADDRESS = "waiting for an address: bob config set tunnel-end address=manager.example.net"


@dataclass(frozen=True)
class Own:
    """This host's settings, as rendered by the Nomad job.

    `address`, `domain`, `port` and `web_port` are as for `bob tunnel serve`; "" and 0 select the
    defaults. `certificate` is a path on the host and `entry` is the VIP. The files `token` and
    `host_key` hold secrets: a Consul token, and 32 bytes in base64.
    """

    address: str
    domain: str
    port: int
    web_port: int
    certificate: str
    entry: str
    health: str
    consul: str
    token: Path
    host_key: Path
    folder: Path

    @classmethod
    def read(cls, path: Path) -> Own:
        """Load the settings from a file. Raises `InvalidSettings`."""
        return load(path, lambda body: cls(**with_paths(body, "token", "host_key", "folder")))

    def settings(self) -> Settings:
        """Build the settings for `tunnel.manager`. Raises `OSError`."""
        return Settings.of(
            address=self.address,
            port=self.port,
            domain=self.domain,
            web_port=self.web_port,
            certificate=str(self.folder / manager_host.CERTIFICATE) if self.certificate else "",
            entry=self.entry,
            consul=self.consul,
            token=self.token.read_text(encoding="utf-8").strip(),
        )


class End(Daemon):
    """Supervises this host's sshd and HAProxy, and syncs their cluster list with Consul."""

    def __init__(self, own: Own, user: str = manager_host.USER) -> None:
        super().__init__(own.health)
        self._own = own
        self._user = user
        # Children must not inherit Nomad's tokens, or a working directory they cannot access.
        clean = ("env", "-i", "--chdir=/", f"PATH={PATHS}")
        self._programs = Child([*clean, *manager_host.foreground(own.folder, user)])
        self._ports: dict[str, int] = {}  # by program; set once both are ready to start
        self._certificate: bytes | None = None  # the last one that was tried
        self._wrong = ""
        self._log = StateLog()
        self.fault = "starts"

    def shutdown(self) -> None:
        self._programs.stop(END_SECONDS)

    def cycle(self) -> None:
        """Apply configuration changes, and restart the programs if they have exited."""
        if not self._own.address:
            self.fault = ""
            return
        self._prepare()
        if not self._ports:
            self.fault = self._wrong
            self._log(self._wrong)
            return
        self._programs.keep(time.monotonic())
        silent = ""
        try:
            kept.follow(self._own.folder)
        except (Unreachable, Refused, ValueError) as error:  # keep the last known state
            silent = f"cannot read the clusters from Consul: {error}"
        self.fault = self._deaf()
        self._log(self.fault or self._wrong or silent or self._where)

    @property
    def _where(self) -> str:
        return f"clusters connect to {self._own.address}, port {self._own.port}"

    def _prepare(self) -> None:
        """Configure at startup and when the certificate changes. An invalid one is not used."""
        try:
            file = self._own.certificate
            pem = Path(file).read_bytes() if file else None
            if not self._ports or pem != self._certificate:
                self._certificate = pem
                self._make(pem)
                self._wrong = ""
        except BobError as error:
            self._wrong = f"{error}. {error.cure}".strip()
        except (Refused, OSError, ValueError) as error:
            self._wrong, self._certificate = str(error), None  # retry: the file may appear soon

    def _make(self, pem: bytes | None) -> None:
        own = self._own
        manager_host.refuse_wrong_names(own.address, own.domain or own.address)
        secret = manager_host.seed(own.host_key.read_text(encoding="utf-8"))
        pair, settings = manager_host.key_pair(secret), own.settings()
        manager_host.prepare(settings, pem, own.folder, self._user)
        manager_host.end_unit()
        kept.write(own.folder / HOST_KEY, key_file(pair))
        public = f"{public_line(pair[KEY_BYTES:])}\n"
        kept.write(own.folder / f"{HOST_KEY}.pub", public)
        self._ports = {"sshd": settings.port, "haproxy": settings.web_port}

    def _deaf(self) -> str:
        """Describe a program that is not listening on its port, or return ""."""
        for program, port in self._ports.items():
            if not taken(port):
                return f"{program} is not listening on port {port}"
        return ""

    def health(self, path: str) -> tuple[int, str]:
        if self.stalled:
            return super().health(path)
        if self.fault:
            return 503, self.fault
        return 200, self._where if self._own.address else NO_ADDRESS


def main(path: str) -> None:
    """Run the daemon with the settings file at `path`."""
    logs.start_daemon()
    os.environ["PATH"] = f"{os.environ.get('PATH', '')}:{PATHS}"
    serve(lambda: End(Own.read(Path(path))))


if __name__ == "__main__":
    main(sys.argv[1])
