"""The manager's end on each host of a cluster; Nomad runs it as the service `tunnel-end`.

    bob-agent --part bob.tunnels SETTINGS

An address that moves between the hosts decides which of them clusters and users come to. All have
the same host key and know the same clusters, so it does not matter which one that is, and two that
both think they have the address do no harm.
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
    """What the job says of this host.

    `address`, `domain`, `port` and `web_port` as `bob tunnel serve` has them, "" and 0 for what it
    chooses itself. `certificate` is a file of the host, `entry` the address that moves. The files
    `token` and `host_key` hold secrets: a token for Consul, and 32 bytes in base64.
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
        """From a file. Raises `InvalidSettings`."""
        return load(path, lambda body: cls(**with_paths(body, "token", "host_key", "folder")))

    def settings(self) -> Settings:
        """For the programs of the end. Raises `OSError`."""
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
    """Keeps sshd and haproxy of this host running, and what they know as all hosts know it."""

    def __init__(self, own: Own, user: str = manager_host.USER) -> None:
        super().__init__(own.health)
        self._own = own
        self._user = user
        # Nomad gives us tokens that are not for them, and a folder that they may not enter.
        clean = ("env", "-i", "--chdir=/", f"PATH={PATHS}")
        self._programs = Child([*clean, *manager_host.foreground(own.folder, user)])
        self._ports: dict[str, int] = {}  # of each program, once both can start
        self._certificate: bytes | None = None  # the last one that was tried
        self._wrong = ""
        self._log = StateLog()
        self.fault = "starts"

    def shutdown(self) -> None:
        self._programs.stop(END_SECONDS)

    def cycle(self) -> None:
        """Take over what is new, and start what does not run."""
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
        except (Unreachable, Refused, ValueError) as error:  # what was known last holds
            silent = f"cannot read the clusters from Consul: {error}"
        self.fault = self._deaf()
        self._log(self.fault or self._wrong or silent or self._where)

    @property
    def _where(self) -> str:
        return f"clusters connect to {self._own.address}, port {self._own.port}"

    def _prepare(self) -> None:
        """At the start, and for each new certificate: one that is none leaves the former one."""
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
            self._wrong, self._certificate = str(error), None  # it may be there in a moment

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
        """Which port nobody serves."""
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
    """Run with the settings of a file."""
    logs.start_daemon()
    os.environ["PATH"] = f"{os.environ.get('PATH', '')}:{PATHS}"
    serve(lambda: End(Own.read(Path(path))))


if __name__ == "__main__":
    main(sys.argv[1])
