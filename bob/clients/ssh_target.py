"""SSH login parameters and host key pinning."""

from __future__ import annotations

import base64
import fnmatch
import threading
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from bob.clients.ssh_config import DIRECT, Proxy
from bob.errors import Permanent

if TYPE_CHECKING:
    import paramiko


@dataclass(frozen=True)
class Login:
    """The SSH connection parameters for one host.

    `pins` is the known_hosts file. An unknown host key is added on first contact unless `strict` is
    set; a changed key is always rejected.

    As alternatives to files, `identity` holds the private key in OpenSSH format, and `host_key`
    ("ssh-ed25519 AAAA…") holds the only accepted host key.
    """

    name: str
    address: str
    user: str = "root"
    port: int = 22
    key: Path | None = None
    pins: Path | None = None
    strict: bool = False
    identity: str = field(default="", repr=False)
    host_key: str = ""
    proxy: Proxy = DIRECT

    def __str__(self) -> str:
        return f"{self.user}@{self.address}:{self.port}"


def known_as(login: Login) -> str:
    """Return the host's name as it appears in a known_hosts file."""
    return login.address if login.port == 22 else f"[{login.address}]:{login.port}"


def pin(known: paramiko.HostKeys, login: Login) -> None:
    """Add the host's pinned keys to `known`.

    paramiko's own known_hosts parser stops at a malformed line and treats patterns as literal
    names.
    """
    import paramiko

    place = known_as(login)
    if login.host_key:
        kind, _, content = login.host_key.partition(" ")
        pinned = paramiko.PKey.from_type_string(kind, base64.b64decode(content))
        known.add(place, kind, pinned)
        return
    if not login.pins or not login.pins.exists():
        return
    for line in login.pins.read_text(encoding="utf-8", errors="replace").splitlines():
        names, *rest = line.split()[:3] or [""]
        if len(rest) < 2 or names.startswith(("#", "@")):
            continue
        hashed = names.startswith("|1|")
        if hashed and paramiko.HostKeys.hash_host(place, names) != names:
            continue
        patterns = names.replace("[", "[[]").split(",")  # brackets are literal in known_hosts
        if not hashed and not any(fnmatch.fnmatchcase(place, one) for one in patterns):
            continue
        try:
            pinned = paramiko.PKey.from_type_string(rest[0], base64.b64decode(rest[1]))
        except (ValueError, paramiko.SSHException, paramiko.pkey.UnknownKeyType):
            continue
        known.add(place, rest[0], pinned)


_pin_lock = threading.Lock()


class PinPolicy:
    """Trust on first use: record an unknown host key, so that any later change is detected."""

    def __init__(self, login: Login) -> None:
        self._login = login

    def missing_host_key(self, _: Any, hostname: str, key: Any) -> None:
        login = self._login
        if login.host_key:
            raise Permanent(f"{hostname} presented a host key of another type than the pinned one")
        if login.strict:
            port = f"-p {login.port} " if login.port != 22 else ""
            raise Permanent(
                f"host key of {hostname} is not in {login.pins}",
                cure="Add it after checking its fingerprint: "
                f"ssh-keyscan {port}{login.address} >> {login.pins}",
            )
        if login.pins:
            login.pins.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with _pin_lock, login.pins.open("a", encoding="utf-8") as pins:
                torn = pins.tell() and not login.pins.read_bytes().endswith(b"\n")
                line = f"{hostname} {key.get_name()} {key.get_base64()}\n"
                pins.write("\n" + line if torn else line)
