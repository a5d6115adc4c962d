"""Creates, validates and revokes sessions."""

from __future__ import annotations

import threading
import time
from collections.abc import Hashable
from contextlib import suppress
from typing import Any

from bob import logs
from bob.errors import BobError, Temporary, UsageError
from bob.keys import SPENT_LOGINS_KEY
from bob.monitoring import documents
from bob.web.limits import Limiter, Slots
from bob.web.sessions import LINK_SECONDS, NotLoggedIn, Seal, Session
from bob.web.source import Source
from bob.web.state import State

WINDOW_SECONDS = 300.0
BY_ADDRESS, BY_USER, BY_BOTH = 20, 50, 5  # failed logins in that window
CONFIRM_SECONDS, PATIENCE_SECONDS = 30.0, 3.0


class Logins:
    """Authenticates users and tracks revoked sessions.

    Methods raise `NotLoggedIn` or `TooMany`. Sessions survive an outage of Consul or Keystone.
    """

    def __init__(self, state: State) -> None:
        self.seal = Seal(state.site.context.tokens())
        self._state = state
        self._limiter, self._slots = Limiter(WINDOW_SECONDS), Slots(8)
        self._spent: dict[str, float] = {}
        self._lock = threading.Lock()

    def by_link(self, code: str, address: str) -> Session:
        """Log in with a single-use link. Failed logins never lock out a valid link."""
        try:
            session, link = self.seal.link(code)
        except NotLoggedIn:
            self._limiter.count({address: BY_ADDRESS})
            raise
        self._limiter.count({("link", session.user.name): BY_USER})
        if not self._spend(link, time.time() + 2 * LINK_SECONDS):
            raise NotLoggedIn("this link has been used", cure="Get a new one with bob ui.")
        logs.get().info("login", user=session.user.name, address=address)
        return session

    def by_password(self, name: str, password: str, project: str, address: str) -> Session:
        """Log in with a Keystone password.

        The attempt is counted before Keystone responds, so parallel attempts cannot evade the
        limit.
        """
        user = name.strip().casefold()
        limits: dict[Hashable, int] = {
            address: BY_ADDRESS,
            (user,): BY_USER,
            (address, user): BY_BOTH,
        }
        with self._slots.taken():
            self._limiter.count(limits)
            try:
                session = self._state.cloud().keystone.log_in(name.strip(), password, project)
            except NotLoggedIn:
                logs.get().warning("login refused", address=address)
                raise
            except (Temporary, UsageError):
                cure = "Try again later. Operators log in with the link from bob ui."
                raise Temporary("Keystone is unavailable", cure=cure) from None
        self._limiter.forgive(limits)
        logs.get().info("login", user=session.user.name, address=address)
        return session

    def check(self, token: str) -> Session:
        """Validate a cookie or bearer token, and return its session."""
        session, state = self.seal.session(token), self._state
        ended = session.id in self._spent or session.id in (state.spent.get(PATIENCE_SECONDS) or ())
        if (user := session.user).token and not ended:
            new = Source("Login", lambda: state.cloud().keystone.confirms(user), CONFIRM_SECONDS)
            if ended := state.keyed(session.id, user.name, new).get(PATIENCE_SECONDS) is False:
                self.end(session)
        if ended:
            raise NotLoggedIn("the session has ended", cure="Log in.")
        return session

    def end(self, session: Session) -> None:
        """Revoke a session here and, if Consul has a quorum, on all other servers."""
        self._spend(session.id, session.expires)

    def _spend(self, ident: str, until: float) -> bool:
        """Mark a link or session id as used until it expires. Return False if it already was."""
        new = True

        def add(known: dict[str, Any]) -> None:
            nonlocal new
            new = new and ident not in known
            for expired in [each for each, at in known.items() if at < time.time()]:
                del known[expired]
            known[ident] = round(until)

        with self._lock:
            add(self._spent)
        with suppress(BobError):
            documents.edit(self._state.site.consul, SPENT_LOGINS_KEY, add)
        return new
