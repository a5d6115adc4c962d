"""A real sshd for tests, in inetd mode: it opens no port."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path


def make_key(path: Path) -> Path:
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    return path


def sshd(directory: Path, key: Path, *options: str) -> str:
    """A ProxyCommand that is an sshd in this process's network namespace, and accepts `key`."""
    directory.mkdir(parents=True)
    Path("/run/sshd").mkdir(exist_ok=True)
    settings = (
        *options, f"HostKey {make_key(directory / 'host-key')}", f"AuthorizedKeysFile {key}.pub",
        "StrictModes no", "UsePAM yes", "PasswordAuthentication no", "PermitUserRC no",
    )  # fmt: skip
    (directory / "config").write_text("\n".join(settings))
    enter = f"nsenter --net=/proc/{os.getpid()}/ns/net"
    return f"{enter} /usr/sbin/sshd -i -f {directory}/config -E {directory}/log"
