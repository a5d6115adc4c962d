"""What a node of a cluster has in Consul: the locks of its tunnels, and how each of them is."""

from __future__ import annotations

import base64
from collections.abc import Callable
from datetime import UTC, datetime

from sidecars.runtime.consul import Consul, Session, Unreachable

SESSION_SECONDS = 15.0
CHECK_SECONDS = 30.0  # without word of a check for so long it fails
# A host's agent remembers the service over a power loss, and the program may not return to it.
# Consul removes it after this long in the state critical, so a broken tunnel is only a warning.
ABANDONED = "1m"
PREFIX = "tunnel/"  # of the locks
ROLE = "role"  # the tag of a service that one node alone has
SAYS_WHY = "says-why"  # the output of its check is a sentence, and below it what to do


class Records:
    """By the agent of this host. Locks end with this program, and with its host."""

    def __init__(self, address: str, token: Callable[[], str], node: str) -> None:
        self._consul = Consul(address, token, PREFIX)
        self._node = node
        self._session = Session(self._consul, f"tunnel {node}", SESSION_SECONDS)
        self.start, self.end = self._session.start, self._session.end

    def holder(self, key: str) -> tuple[str, bool]:
        """The node that has a lock, or "", and whether it is ours. Raises `Unreachable`."""
        found = self._consul.call("GET", f"kv/{PREFIX}{key}")
        if not found or not found[0].get("Session"):
            return "", False
        node = base64.b64decode(found[0]["Value"] or "").decode(errors="replace")
        mine = found[0]["Session"] == self._session.id
        if node == self._node and not mine:  # of a former start of this program
            self._consul.delete(key)
            return "", False
        return node, mine

    def take(self, key: str) -> bool:
        """Get the lock, unless somebody else has it. Raises `Unreachable`."""
        if not self._session.id:
            raise Unreachable(self._session.error)
        return self._consul.take(key, self._node.encode(), self._session.id)

    def leave(self, key: str) -> None:
        """Give the lock to whoever wants it."""
        self._consul.release(key, self._session.id)

    def tell(self, service: str, good: bool, text: str, *, anew: bool) -> None:
        """Say of a service of this node how it is; it is there from then on.

        Consul keeps a text to itself for minutes unless something else of the check changes with
        it. So with `anew` it gets another note.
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
        """This node no longer has the service."""
        if self._consul.call("GET", f"agent/service/{service}") is not None:
            self._consul.call("PUT", f"agent/service/deregister/{service}")
