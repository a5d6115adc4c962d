"""Sessions and login links are encrypted with a key that every server and the operator can derive.

So they need no database, and outlive the server that issued them. `bob rotate tokens` ends them.
"""

from __future__ import annotations

import base64
import hmac
import json
import secrets
import time
from dataclasses import asdict, dataclass

from cryptography.fernet import Fernet, InvalidToken

from bob.actions.users import Role, User
from bob.errors import UsageError
from bob.state.operator_context import Tokens
from inventory import NetworkName

LINK_SECONDS, SESSION_SECONDS, WALL_SECONDS = 600, 8 * 3600, 90 * 86400


class NotLoggedIn(UsageError):
    """Or no longer."""


@dataclass(frozen=True)
class Session:
    """`expires` is Unix time."""

    user: User
    expires: float
    id: str
    csrf: str

    @classmethod
    def new(cls, user: User, seconds: float = SESSION_SECONDS) -> Session:
        """From now on."""
        return cls(user, time.time() + seconds, secrets.token_urlsafe(9), secrets.token_urlsafe(12))


class Seal:
    """A link is no session, and a session no link."""

    def __init__(self, tokens: Tokens) -> None:
        # The first is as powerful as a session; the second is rotated.
        secret = (tokens.consul_management[NetworkName.MGMT] + tokens.requests).encode()
        self._sessions, self._links = (
            Fernet(base64.urlsafe_b64encode(hmac.digest(secret, purpose, "sha256")))
            for purpose in (b"bob-web session", b"bob-web link")
        )

    def token(self, session: Session) -> str:
        """For a cookie, or as a bearer token."""
        return _sealed(self._sessions, session)

    def code(self, session: Session) -> str:
        """For a link that opens the session."""
        return _sealed(self._links, session, secrets.token_urlsafe(9))

    def session(self, token: str) -> Session:
        """Raises `NotLoggedIn`."""
        if found := _opened(self._sessions, token, None):
            return found[0]
        raise NotLoggedIn("you are not logged in, or the session has expired", cure="Log in.")

    def link(self, code: str) -> tuple[Session, str]:
        """Also the link's own id. Raises `NotLoggedIn`."""
        if found := _opened(self._links, code, LINK_SECONDS):
            return found
        cure = "Get a new one with bob ui. If that fails too, check the workstation's clock."
        raise NotLoggedIn("this link is invalid or has expired", cure=cure)


def _sealed(key: Fernet, session: Session, link: str = "") -> str:
    fields = [link, int(session.expires), session.id, session.csrf, *asdict(session.user).values()]
    return key.encrypt(json.dumps(fields, separators=(",", ":")).encode()).decode().rstrip("=")


def _opened(key: Fernet, text: str, seconds: int | None) -> tuple[Session, str] | None:
    try:
        link, expires, ident, csrf, name, role, *rest = json.loads(
            key.decrypt(f"{text}==", seconds)
        )
    except (InvalidToken, ValueError):
        return None
    session = Session(User(name, Role(role), *rest), expires, ident, csrf)
    return (session, link) if time.time() < expires else None
