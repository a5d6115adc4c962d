"""The operator's OpenSSH client configuration for a host.

Evaluated with `ssh -G`, because fabric's parser ignores `Include`, which Debian's default file
uses.
"""

from __future__ import annotations

import functools
import re
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

DEFAULT_KEYS = ("id_rsa", "id_ecdsa", "id_ed25519")
SYSTEM = Path("/etc/ssh")
SECONDS = 5.0
# ssh uses the first value of each option, so the last block only marks options that are unset.
_UNSET = "unset"
_CONFIG = f"""\
Include "{{home}}/.ssh/config"
Include {SYSTEM}/ssh_config
Host *
  User {_UNSET}
  IdentityFile none
  UserKnownHostsFile "{{home}}/.ssh/known_hosts"
"""


@dataclass(frozen=True)
class Proxy:
    """A `ProxyJump` or `ProxyCommand` setting; falsy if neither is set.

    `user` and `key` belong to the target hosts. `user` replaces %r, and `key` is also offered to
    jump hosts.
    """

    jump: str = ""
    command: str = ""
    user: str = "root"
    key: Path | None = None

    def __bool__(self) -> bool:
        return bool(self.jump or self.command)

    def __str__(self) -> str:
        return f"ProxyJump={self.jump}" if self.jump else f"ProxyCommand={self.command}"


DIRECT = Proxy()


@dataclass(frozen=True)
class ClientConfig:
    """The settings that `ssh HOST` would use.

    `user` is empty unless configured. `keys` lists all key files to try, and `named` only the
    configured ones.
    """

    address: str
    user: str = ""
    port: int = 22
    keys: tuple[Path, ...] = ()
    named: tuple[Path, ...] = ()
    agent: str = ""
    only: bool = False
    proxy: Proxy = DIRECT
    known_hosts: Path | None = None
    strict: bool = False


@functools.cache
def client_config(host: str) -> ClientConfig:
    """Return the client configuration for a host, or the defaults if `ssh` is unavailable."""
    try:
        home = Path.home()
    except RuntimeError:  # a user without a home directory
        return ClientConfig(host)
    defaults = tuple(home / ".ssh" / name for name in DEFAULT_KEYS)
    lines = [f"userknownhostsfile {home}/.ssh/known_hosts"]
    with suppress(OSError, subprocess.SubprocessError):
        lines = subprocess.run(
            ["ssh", "-G", "-F", "/dev/stdin", "--", host],
            input=_CONFIG.format(home=home),
            capture_output=True,
            text=True,
            errors="replace",
            timeout=SECONDS,
            check=True,
        ).stdout.splitlines()
    return _parse(host, defaults, lines)


def effective_proxy(given: Proxy, host: str) -> Proxy:
    """Return the inventory's proxy if set, otherwise the host's proxy from ssh_config."""
    return given or replace(_configured_proxy(host), user=given.user, key=given.key)


def _configured_proxy(host: str) -> Proxy:
    """Return the host's proxy from ssh_config. Runs `ssh` only if a file might define one."""
    system = (SYSTEM / "ssh_config", *SYSTEM.glob("ssh_config.d/*"))
    files = dict.fromkeys(system, rb"proxy") | {Path("~/.ssh/config"): rb"proxy|include"}
    for file, words in files.items():
        with suppress(OSError, RuntimeError):
            if re.search(rb"(?im)^\s*(?:%s)" % words, file.expanduser().read_bytes()):
                return client_config(host).proxy
    return DIRECT


def _parse(host: str, defaults: tuple[Path, ...], lines: Iterable[str]) -> ClientConfig:
    found: dict[str, list[str]] = {}
    for line in lines:
        name, _, value = line.partition(" ")
        if value != "none":
            found.setdefault(name, []).append(value)

    def one(name: str, default: str = "") -> str:
        return found.get(name, [default])[0]

    keys = dict.fromkeys(Path(name).expanduser() for name in found.get("identityfile", []))
    agent, known_hosts = one("identityagent"), re.split(" (?=[/~])", one("userknownhostsfile"))[0]
    return ClientConfig(
        address=one("hostname", host),
        user="" if one("user") == _UNSET else one("user"),
        port=int(one("port", "22")),
        keys=(*keys, *(file for file in defaults if file not in keys)),
        named=tuple(keys),
        agent="" if agent == "SSH_AUTH_SOCK" else agent,
        only=one("identitiesonly") == "yes",
        proxy=Proxy(one("proxyjump"), one("proxycommand")),
        known_hosts=Path(known_hosts).expanduser() if known_hosts else None,
        strict=one("stricthostkeychecking") == "true",
    )
