"""Creates, validates and revokes sessions."""

from __future__ import annotations

import hashlib
import re
import threading
import time
from collections.abc import Hashable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from bob import logs
from bob.actions import audit
from bob.actions.users import Forbidden
from bob.errors import BobError, Temporary
from bob.identity import tokens
from bob.keys import AUDIT_LOGINS, SPENT_LOGINS_KEY
from bob.monitoring import documents
from bob.operations.record import new_id
from bob.web.keystone import Factor, Keystone, NeedsFactor
from bob.web.limits import Limiter, Slots
from bob.web.sessions import (
    LINK_SECONDS,
    RENEWED_SECONDS,
    SESSION_SECONDS,
    NotLoggedIn,
    Seal,
    Session,
)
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
        self._tokens: dict[bytes, Session] = {}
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
        self._record(session, f"Log in from {address} with a link")
        return session

    def by_password(
        self, name: str, password: str, project: str, address: str, factor: Factor = Factor()
    ) -> Session:
        """Log in with a Keystone password, and a second factor if the user has one."""
        user = re.sub(r"^.*[/\\]|@.*$", "", name.strip().casefold())  # however it names a directory
        limits: dict[Hashable, int] = {
            address: BY_ADDRESS,
            (user,): BY_USER,
            (address, user): BY_BOTH,
        }
        with self._attempt(limits, address) as keystone:
            session = keystone.log_in(name.strip(), password, project, factor)
        how = (
            "a new second factor"
            if factor.secret
            else "a second factor"
            if factor.code
            else "a password"
        )
        self._record(session, f"Log in from {address} with {how}")
        return session

    def by_bearer(self, token: str, address: str) -> Session:
        """Validate an API token, or a session that is sent as a bearer token."""
        if not (parts := tokens.FORMAT.fullmatch(token)):
            return self.check(token)
        key, now = hashlib.sha256(token.encode()).digest(), time.time()
        if (known := self._tokens.get(key)) and now < known.expires:
            with suppress(NotLoggedIn):
                return self._confirmed(known)
        with self._attempt(
            {("token", address): BY_USER, (address, key): BY_ADDRESS}, address
        ) as keystone:
            session = keystone.by_credential(*parts.groups())
        self._tokens = {k: each for k, each in self._tokens.items() if now < each.expires} | {
            key: session
        }
        return session

    @contextmanager
    def _attempt(self, limits: Mapping[Hashable, int], address: str) -> Iterator[Keystone]:
        """Count a refused attempt. It counts while it runs, so parallel ones gain nothing."""
        with self._slots.taken(), ExitStack() as uncount:
            self._limiter.count(limits)
            uncount.callback(self._limiter.forgive, limits)
            try:
                yield self._state.cloud().keystone
            except NeedsFactor:
                raise
            except NotLoggedIn:
                uncount.pop_all()
                logs.get().warning("login refused", address=address)
                raise
            except BobError as error:
                logs.get().warning("login failed", error=str(error))
                cure = "Try again later. Operators log in with the link from bob ui."
                raise Temporary("Keystone or your directory is unavailable", cure=cure) from None

    def _record(self, session: Session, title: str) -> None:
        """Audit a login in the background, because it must work without Consul."""
        logs.get().info("login", user=session.user.name, how=title)

        def add() -> None:
            with suppress(BobError):
                entry = audit.Entry(new_id(), session.user.name, title, "")
                audit.add(self._state.site.consul, entry, AUDIT_LOGINS)

        threading.Thread(target=add, daemon=True).start()

    def renew(self, session: Session, project: str = "") -> Session:
        """Extend a session, up to a day after its first renewal. With `project`, switch to that."""
        user, limit = session.user, session.limit or int(time.time() + RENEWED_SECONDS)
        if user.credential or (project and not user.id):
            raise Forbidden("this needs a login with a password")
        self._limiter.count({("renewal", user.name): BY_USER})
        new = Session.new(user)
        if user.token:
            with self._slots.taken():
                keystone = self._state.cloud().keystone
                try:
                    new = (
                        keystone.switch(user.token, user.id, project)
                        if project
                        else keystone.renew(user)
                    )
                except NotLoggedIn as error:
                    raise Forbidden(error.message) from None
        # After a switch, another tab's forms would act in the wrong project.
        csrf = new.csrf if project else session.csrf
        return Session(new.user, min(new.expires, limit), session.id, csrf, limit)

    def check(self, token: str, *, is_cookie: bool = False) -> Session:
        """Validate a cookie or bearer token, and return its session."""
        return self._confirmed(self.seal.session(token, is_cookie=is_cookie))

    def _confirmed(self, session: Session) -> Session:
        state = self._state
        ended = session.id in self._spent or session.id in (state.spent.get(PATIENCE_SECONDS) or ())
        if (user := session.user).token and not ended:
            new = Source("Login", lambda: state.cloud().keystone.confirms(user), CONFIRM_SECONDS)
            if (
                ended := state.keyed((session.id, user.token), user.name, new).get(PATIENCE_SECONDS)
                is False
            ):
                self.end(session)
        if ended:
            raise NotLoggedIn("the session has ended", cure="Log in.")
        return session

    def end(self, session: Session) -> None:
        """Revoke a session here and, if Consul has a quorum, on all other servers."""
        self._spend(session.id, max(session.expires, time.time() + SESSION_SECONDS))  # or a renewal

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
