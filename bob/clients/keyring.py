"""Online gossip key rotation: a new key is installed on every node before it is used.

Keys are secrets. They are sent only in HTTP bodies and are never printed or logged.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from bob.clients.http import Http, Refused, Unreachable

# Each member replies with one packet, and Serf waits up to 10 s for missing replies
# (`DefaultQueryTimeout` in serf/query.go).
PATIENCE = 15.0
# Serf's error for a reply it cannot decode quotes that reply, including the keys.
UNREADABLE = re.compile(r"(key query response[^:]*:).*", re.DOTALL)
RELAYS = 5  # members that relay each reply, to tolerate packet loss; Consul's maximum


@dataclass(frozen=True)
class Ring:
    """Keyring status: how many of the responding `nodes` have each key and, if known, use it."""

    nodes: int
    keys: Mapping[str, int] = field(repr=False)
    primary: Mapping[str, int] | None = field(default=None, repr=False)

    def has(self, key: str) -> bool:
        """Return whether every node has this key."""
        return self.keys.get(key) == self.nodes

    def uses(self, key: str) -> bool | None:
        """Return whether this is the primary key on every node; None if unknown."""
        return None if self.primary is None else self.primary.get(key) == self.nodes

    def others(self, key: str) -> tuple[str, ...]:
        """Return all installed keys except `key`."""
        return tuple(one for one in self.keys if one != key)


class Keyring(Protocol):
    """The keyring of one gossip pool. All changes are idempotent."""

    def ring(self) -> Ring:
        """Return the current keyring status."""

    def install(self, key: str) -> None:
        """Add the key to every node's keyring."""

    def use(self, key: str) -> None:
        """Make this the primary key on every node."""

    def remove(self, key: str) -> None:
        """Remove a key from every node. The primary key cannot be removed."""


class ConsulKeyring:
    """The keyring of a Consul datacenter's LAN pool."""

    def __init__(self, http: Http) -> None:
        from bob.clients.consul.library import Endpoints

        self._operator = Endpoints(http, patience=PATIENCE).operator

    def ring(self) -> Ring:
        rings = _ask(self._operator.keyring_list, RELAYS)
        lan = next(ring for ring in rings if not ring["WAN"])
        return Ring(lan["NumNodes"], lan["Keys"], lan["PrimaryKeys"])

    def install(self, key: str) -> None:
        _ask(self._operator.keyring_install, key, RELAYS)

    def use(self, key: str) -> None:
        _ask(self._operator.keyring_use, key, RELAYS)

    def remove(self, key: str) -> None:
        _ask(self._operator.keyring_remove, key, RELAYS)


class NomadKeyring:
    """The keyring of the Nomad servers. Nomad does not report which key is primary."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def ring(self) -> Ring:
        path = "/v1/agent/keyring/list"
        body: dict[str, Any] = _ask(self._http.request, "GET", path, wait=PATIENCE).json()
        return Ring(body["NumNodes"], body["Keys"])

    def install(self, key: str) -> None:
        self._change("install", key)

    def use(self, key: str) -> None:
        self._change("use", key)

    def remove(self, key: str) -> None:
        self._change("remove", key)

    def _change(self, what: str, key: str) -> None:
        path = f"/v1/agent/keyring/{what}"
        _ask(self._http.request, "PUT", path, body={"Key": key}, wait=PATIENCE)


def _ask(call: Callable[..., Any], *what: object, **how: object) -> Any:
    """Invoke `call`, redacting keys from error messages."""
    try:
        return call(*what, **how)
    except (Refused, Unreachable) as error:
        error.message = UNREADABLE.sub(r"\1 (left out)", error.message)
        error.args = (error.message,)
        raise
