"""Stateless sessions and login links.

Both are encrypted with keys that every server and the operator can derive, so they need no database
and outlive the server that issued them. `bob rotate tokens` invalidates them.
"""

from __future__ import annotations

import base64
import hmac
import json
import secrets
import time
from dataclasses import dataclass

from cryptography.fernet import Fernet, InvalidToken

from bob.actions.users import Role, User
from bob.errors import UsageError
from bob.state.operator_context import Tokens
from inventory import NetworkName

LINK_SECONDS, SESSION_SECONDS, WALL_SECONDS = 600, 8 * 3600, 90 * 86400
RENEWED_SECONDS = 86400  # Keystone does not notice a new password in a directory
OPTIONAL = "id", "department", "auditor", "credential"


class NotLoggedIn(UsageError):
    """The login failed, or the session is missing, expired or revoked."""


@dataclass(frozen=True)
class Session:
    """A user's login session. `expires` and the `limit` of its renewals are Unix times."""

    user: User
    expires: float
    id: str
    csrf: str
    limit: int = 0

    @classmethod
    def new(cls, user: User, seconds: float = SESSION_SECONDS) -> Session:
        """Create a session that expires `seconds` from now."""
        return cls(user, time.time() + seconds, secrets.token_urlsafe(9), secrets.token_urlsafe(12))


class Seal:
    """Encrypts sessions and login links, with separate keys so none passes for another."""

    def __init__(self, tokens: Tokens) -> None:
        # The management token is at least as privileged as a session. The requests token is
        # included because it is rotated.
        secret = (tokens.consul_management[NetworkName.MGMT] + tokens.requests).encode()
        self._sessions, self._links, self._cookies = (
            Fernet(base64.urlsafe_b64encode(hmac.digest(secret, purpose, "sha256")))
            for purpose in (b"bob-web session", b"bob-web link", b"bob-web cookie")
        )

    def token(self, session: Session) -> str:
        """Encrypt a session for use as a cookie or bearer token."""
        return _sealed(self._sessions, session)

    def cookie(self, session: Session) -> str:
        """Encrypt a session as a browser's cookie, which is no bearer token."""
        return _sealed(self._cookies, session)

    def code(self, session: Session) -> str:
        """Encrypt a session as the code of a login link."""
        return _sealed(self._links, session, secrets.token_urlsafe(9))

    def session(self, token: str, *, is_cookie: bool = False) -> Session:
        """Decrypt a session token. Raises `NotLoggedIn` if it is invalid or expired."""
        if found := _opened(self._sessions, token, None) or (
            is_cookie and _opened(self._cookies, token, None)
        ):
            return found[0]
        raise NotLoggedIn("you are not logged in, or the session has expired", cure="Log in.")

    def link(self, code: str) -> tuple[Session, str]:
        """Decrypt a link's code into its session and the link's id. Raises `NotLoggedIn`."""
        if found := _opened(self._links, code, LINK_SECONDS):
            return found
        cure = "Get a new one with bob ui. If that fails too, check the workstation's clock."
        raise NotLoggedIn("this link is invalid or has expired", cure=cure)


def _sealed(key: Fernet, session: Session, link: str = "") -> str:
    user = session.user
    fields = [
        link,
        int(session.expires),
        session.id,
        session.csrf,
        user.name,
        user.role,
        user.project,
        user.token,
    ]
    if user.id or user.auditor or session.limit:  # an older console must still take our links
        fields.append({"limit": session.limit} | {name: getattr(user, name) for name in OPTIONAL})
    return key.encrypt(json.dumps(fields, separators=(",", ":")).encode()).decode().rstrip("=")


def _opened(key: Fernet, text: str, seconds: int | None) -> tuple[Session, str] | None:
    try:
        link, expires, ident, csrf, name, role, project, token, *rest = json.loads(
            key.decrypt(text + "=" * (-len(text) % 4), seconds)
        )
    except (InvalidToken, ValueError):
        return None
    more = rest[0] if rest else {}
    user = User(name, Role(role), project, token, **{e: more[e] for e in OPTIONAL if e in more})
    session = Session(user, expires, ident, csrf, more.get("limit", 0))
    return (session, link) if time.time() < expires else None
