"""Parses and resolves SSH-style host arguments: `root@10.0.0.11`, `db1`, `db1:2222`."""

from __future__ import annotations

import re
import socket
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path

from bob.clients.ssh_config import DIRECT, ClientConfig, Proxy, client_config
from bob.errors import UsageError
from inventory import Ssh
from inventory.document import odd

FEWEST = 3
_TARGET = re.compile(
    r"(?:ssh://)?(?:(?P<user>[^@\s]+)@)?(?P<host>[A-Za-z0-9._-]+)(?::(?P<port>\d{1,5}))?/?"
)


@dataclass(frozen=True)
class Target:
    """A host argument as the operator typed it, with its resolved address and SSH login."""

    given: str
    address: IPv4Address
    user: str = "root"
    port: int = 22
    key: Path | None = None
    proxy: Proxy = DIRECT

    @property
    def where(self) -> str:
        """The `user@address:port` form used in SSH error messages."""
        return f"{self.user}@{self.address}:{self.port}"


def targets(
    given: Sequence[str],
    key: Path | None = None,
    config: Callable[[str], ClientConfig] | None = None,
    resolve: Callable[[str], list[str]] | None = None,
) -> tuple[Target, ...]:
    """Resolve the host arguments. Raises `UsageError` listing every problem.

    `config` looks up the operator's SSH client configuration, which may define an alias or a login.
    Hosts may also be separated by commas, as in other tools.
    """
    given = [word for text in given for word in text.split(",") if word.strip()]
    ways = (config or client_config, resolve or _resolve)
    if len(given) != 1 and len(given) < FEWEST:
        raise UsageError(
            f"{len(given)} hosts: a cluster needs three to survive the loss of one",
            cure="List three or more. To try Bob, list one; bob add-node adds the others later.",
        )
    found: list[Target] = []
    wrong: list[str] = []
    with ThreadPoolExecutor(len(given)) as pool:  # each DNS lookup may be slow
        tried = [pool.submit(_target, text, key, *ways) for text in given]
    for one in tried:
        try:
            found.append(one.result())
        except UsageError as error:
            wrong.append(error.message)
    wrong += _repeated(found)
    if wrong:
        lines = "\n  ".join(wrong)
        raise UsageError(
            f"these hosts cannot be used; nothing was changed:\n  {lines}",
            cure="List each host once, by its address on the network that all of them share.",
        )
    return tuple(found)


def login(found: Iterable[Target]) -> Ssh:
    """Return the SSH login shared by all targets. Raises `UsageError` if their logins differ."""
    first, *others = found
    for other in others:
        for what, one, two in (
            ("user", first.user, other.user),
            ("port", first.port, other.port),
            ("key", first.key, other.key),
            ("proxy setting", str(first.proxy or "none"), str(other.proxy or "none")),
        ):
            if one != two:
                raise UsageError(
                    f"{first.given} and {other.given} have different SSH {what}s: {one} and {two}",
                    cure="A cluster has one user, port, key and proxy for all hosts: set up the "
                    "same login on each.",
                )
    return Ssh(
        user=first.user,
        port=first.port,
        key=first.key,
        proxy_jump=first.proxy.jump or None,
        proxy_command=first.proxy.command or None,
    )


def _target(
    text: str,
    key: Path | None,
    config: Callable[[str], ClientConfig],
    resolve: Callable[[str], list[str]],
) -> Target:
    parts = _TARGET.fullmatch(text.strip())
    if parts is None:
        if unseen := odd(text):
            raise UsageError(f"{text!r} contains {unseen}; type it again")
        raise UsageError(f"{text!r} is not a host; write it like root@10.0.0.11")
    known = config(parts["host"])
    port = int(parts["port"] or known.port)
    if not 0 < port < 65536:
        raise UsageError(f"{text}: invalid port {port}")
    own_key = key or next((path for path in known.named if path.is_file()), None)
    address = _address(text, known.address, resolve)
    user = parts["user"] or known.user or "root"
    own_key = own_key.expanduser().absolute() if own_key else None
    return Target(text, address, user, port, own_key, known.proxy)


def _address(text: str, host: str, resolve: Callable[[str], list[str]]) -> IPv4Address:
    try:
        found = sorted({IPv4Address(address) for address in resolve(host)})
    except (OSError, UnicodeError) as error:
        raise UsageError(f"{text}: cannot resolve {host}: {error}") from None
    if not found:
        raise UsageError(f"{text}: {host} has no IPv4 address")
    usable = [address for address in found if not _useless(address)]
    if not usable:
        raise UsageError(
            f"{text} resolves to {found[0]}, which other hosts cannot reach; use its address in "
            "your network"
        )
    if len(usable) > 1:
        several = ", ".join(map(str, usable))
        raise UsageError(f"{text}: {host} has several addresses; use one of them: {several}")
    return usable[0]


def _useless(address: IPv4Address) -> bool:
    return (
        address.is_loopback
        or address.is_unspecified
        or address.is_link_local
        or address.is_multicast
        or address.is_reserved
    )


def _resolve(host: str) -> list[str]:
    answers = socket.getaddrinfo(host, None, socket.AF_INET, socket.SOCK_STREAM)
    return [str(answer[4][0]) for answer in answers]


def _repeated(found: Iterable[Target]) -> Iterable[str]:
    seen: dict[IPv4Address, Target] = {}
    for target in found:
        first = seen.setdefault(target.address, target)
        if first is not target:
            where = f", both {target.address}" if first.given != target.given else ""
            yield f"{first.given} and {target.given} are the same host{where}"
