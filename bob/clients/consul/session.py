"""Consul's sessions. When a session ends, Consul releases its locks."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Literal

from bob.clients.consul.library import Calls
from bob.clients.http import Refused
from bob.errors import BobError

NANOSECONDS = 1_000_000_000


class SessionGone(BobError):
    """The session is no longer valid: its TTL expired, a check failed, or it was destroyed."""

    def __init__(self, session: str) -> None:
        super().__init__(f"session {session} is gone", cure="Create a new one.")
        self.session = session


@dataclass(frozen=True, slots=True)
class SessionInfo:
    """A Consul session, invalidated if any of its `checks` fails. Times are in seconds."""

    id: str
    name: str
    node: str
    ttl: float
    lock_delay: float
    behavior: str
    checks: tuple[str, ...]


class Session(Calls):
    """The session endpoints. A session belongs to the node of the agent that created it."""

    def create(
        self,
        name: str,
        *,
        ttl: float,
        lock_delay: float,
        checks: Sequence[str] = (),
        behavior: Literal["release", "delete"] = "release",
    ) -> str:
        """Create a session and return its id. `behavior` applies to its keys when it ends.

        The session expires between `ttl` and twice `ttl` seconds after the last renewal, or as soon
        as a node check in `checks` (such as "serfHealth") turns critical. Its keys then cannot be
        locked for `lock_delay` seconds (at most 60).
        """
        # py-consul rejects a `ttl` below 10 s, although the agents' configuration sets that limit.
        wanted = {
            "Name": name,
            "TTL": f"{round(ttl * 1000)}ms",
            "LockDelay": f"{round(lock_delay * 1000)}ms",
            "Behavior": behavior,
            "NodeChecks": list(checks),
        }
        return str(self._http.request("PUT", "/v1/session/create", body=wanted).json()["ID"])

    def renew(self, session: str) -> None:
        """Reset the session's TTL. Raises `SessionGone`."""
        try:
            self._consul.session.renew(session)
        except Refused as refusal:
            if refusal.status != HTTPStatus.NOT_FOUND:
                raise
            raise SessionGone(session) from refusal

    def destroy(self, session: str) -> None:
        """Destroy the session, if it exists. This starts the lock delay."""
        self._consul.session.destroy(session)

    def info(self, session: str) -> SessionInfo | None:
        """Return the session, or None if it no longer exists."""
        _, found = self._consul.session.info(session)
        if not found:
            return None
        return SessionInfo(
            id=found["ID"],
            name=found["Name"],
            node=found["Node"],
            ttl=_seconds(found["TTL"]),
            lock_delay=found["LockDelay"] / NANOSECONDS,
            behavior=found["Behavior"],
            checks=tuple(found["NodeChecks"] or ()),
        )


def _seconds(text: str) -> float:
    """Parse a TTL into seconds; "" means none. Consul echoes the unit that `create` sent."""
    if text.endswith("ms"):
        return float(text.removesuffix("ms")) / 1000
    return float(text.removesuffix("s") or 0)
