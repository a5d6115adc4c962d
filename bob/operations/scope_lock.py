"""Lets a command hold the scopes of operations while it does the work itself.

The keys belong to a Consul session, so they disappear within a minute after the command dies.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from threading import Event, Thread

from bob import logs
from bob.clients.consul import Consul
from bob.errors import BobError, ScopeHeld
from bob.keys import ACTIVE
from bob.operations.record import held_by

TTL_SECONDS = 30.0  # Consul ends a session after up to twice this


@dataclass(frozen=True)
class ScopeLock:
    """A session that can hold scopes."""

    consul: Consul
    session: str

    def take(self, scope: str, holder: str) -> None:
        """Lock a scope in the name of the id `holder`. Idempotent. Raises `ScopeHeld`."""
        key = ACTIVE + scope
        # An operation holds its key without a session, so locking alone would overwrite it.
        if self.consul.txn().check_absent(key).lock(key, holder, self.session).commit().ok:
            return
        entry = self.consul.kv.get(key, consistent=True)
        if entry is None:
            raise ScopeHeld(f"{scope} could not be locked", cure="Try again.")
        if entry.session != self.session:
            raise held_by(entry)


@contextmanager
def scope_lock(consul: Consul) -> Iterator[ScopeLock]:
    """Yield a lock that is renewed in the background, and released afterwards."""
    session = consul.session.create("bob command", ttl=TTL_SECONDS, lock_delay=0, behavior="delete")
    ended = Event()

    def renew() -> None:
        while not ended.wait(TTL_SECONDS / 3):
            try:
                consul.session.renew(session)
            except BobError as error:  # stopping the work halfway would be the greater risk
                logs.get().warning("lock not renewed", error=str(error))

    Thread(target=renew, name="scope lock", daemon=True).start()
    try:
        yield ScopeLock(consul, session)
    finally:
        ended.set()
        with suppress(BobError):  # it expires anyway
            consul.session.destroy(session)
