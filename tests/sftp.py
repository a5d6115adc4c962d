"""A real SFTP server for backups."""

from __future__ import annotations

import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from bob.waiting import wait_for
from tests.bastion import sshd

PORT = 2222


def await_port(address, port):
    def listens():
        with socket.socket() as probe:
            return probe.connect_ex((address, port)) == 0

    wait_for(listens, what=f"port {port}", deadline=120)


@contextmanager
def serving(address, key, *flags):
    """The start of its URLs. Each one has a new host key."""
    with TemporaryDirectory() as directory:
        home = Path(directory, "sshd")
        sshd(
            home, key, f"ListenAddress {address}:{PORT}", "PidFile none", "DisableForwarding yes",
            "Subsystem sftp internal-sftp", f"ForceCommand internal-sftp {' '.join(flags)}",
        )  # fmt: skip
        with subprocess.Popen(["/usr/sbin/sshd", "-D", "-f", home / "config"]) as server:
            try:
                await_port(address, PORT)
                yield f"sftp://root@{address}:{PORT}"
            finally:
                server.terminate()
