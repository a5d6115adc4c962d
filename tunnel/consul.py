"""A node's tunnel state in Consul: a lock and a health check per tunnel."""

from __future__ import annotations

import base64
from collections.abc import Callable
from datetime import UTC, datetime

from sidecars.runtime.consul import Consul, Session, Unreachable

SESSION_SECONDS = 15.0
CHECK_SECONDS = 30.0  # TTL of a tunnel's check
# The Consul agent keeps a service across a power loss, even if this daemon never returns to the
# host. Consul deregisters it after this long in `critical`, so a broken tunnel reports only
# `warning`.
ABANDONED = "1m"
PREFIX = "tunnel/"  # KV prefix of the locks
ROLE = "role"  # tag: only one node has this service
SAYS_WHY = "says-why"  # tag: the check's output is a diagnosis, followed by a line of advice


class Records:
    """Locks and checks, through the local agent. Locks expire if this process or host dies."""

    def __init__(self, address: str, token: Callable[[], str], node: str) -> None:
        self._consul = Consul(address, token, PREFIX)
        self._node = node
        self._session = Session(self._consul, f"tunnel {node}", SESSION_SECONDS)
        self.start, self.end = self._session.start, self._session.end

    def holder(self, key: str) -> tuple[str, bool]:
        """Return the lock's holder (or ""), and whether it is ours. Raises `Unreachable`."""
        found = self._consul.call("GET", f"kv/{PREFIX}{key}")
        if not found or not found[0].get("Session"):
            return "", False
        node = base64.b64decode(found[0]["Value"] or "").decode(errors="replace")
        mine = found[0]["Session"] == self._session.id
        if node == self._node and not mine:  # left by a previous run of this daemon
            self._consul.delete(key)
            return "", False
        return node, mine

    def take(self, key: str) -> bool:
        """Try to acquire the lock, and return whether that succeeded. Raises `Unreachable`."""
        if not self._session.id:
            raise Unreachable(self._session.error)
        return self._consul.take(key, self._node.encode(), self._session.id)

    def leave(self, key: str) -> None:
        """Release the lock."""
        self._consul.release(key, self._session.id)

    def tell(self, service: str, good: bool, text: str, *, anew: bool) -> None:
        """Report a tunnel's health, registering its service if needed.

        The agent takes minutes to sync a check's output unless another field changes too, so `anew`
        also updates the check's notes.
        """
        status = "passing" if good else "warning"
        if self._consul.call("GET", f"agent/service/{service}") is None:
            self._register(service, status)
        body = {"Status": status, "Output": text}
        self._consul.call("PUT", f"agent/check/update/service:{service}", body)
        if anew:
            self._register(service, status)

    def _register(self, service: str, status: str) -> None:
        note = f"said at {datetime.now(UTC).isoformat(sep=' ')}"
        check = {
            "TTL": f"{CHECK_SECONDS:g}s",
            "DeregisterCriticalServiceAfter": ABANDONED,
            "Status": status,
            "Notes": note,
        }
        body = {"ID": service, "Name": service, "Tags": [ROLE, SAYS_WHY], "Check": check}
        self._consul.call("PUT", "agent/service/register", body)

    def forget(self, service: str) -> None:
        """Deregister the service from this node."""
        if self._consul.call("GET", f"agent/service/{service}") is not None:
            self._consul.call("PUT", f"agent/service/deregister/{service}")
