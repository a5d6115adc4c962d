"""Enrolls and removes second factors, which Keystone verifies."""

from __future__ import annotations

import base64
import hmac
import secrets
import time

from cryptography.hazmat.primitives.hashes import SHA1
from cryptography.hazmat.primitives.twofactor.totp import TOTP

from bob.clients.openstack import IDENTITY, Client
from bob.errors import UsageError
from bob.identity import tags
from bob.identity.accounts import DEFAULT
from sidecars.openstack.keystone_logins import NEEDS_TOTP

STEP = 30
SECRET = r"^[A-Z2-7]{32}$"  # noqa: S105 - a pattern


def new_secret() -> str:
    """Generate a secret, in base32."""
    return base64.b32encode(secrets.token_bytes(20)).decode()


def _generator(secret: str) -> TOTP:
    return TOTP(base64.b32decode(secret), 6, SHA1(), STEP)  # noqa: S303 - what Keystone and apps use


def uri(secret: str, user: str, cluster: str) -> str:
    """Return the otpauth URI for an authenticator app."""
    return _generator(secret).get_provisioning_uri(user.replace("/", " "), f"Bob {cluster}")


def check(secret: str, code: str) -> None:
    """Raise `UsageError` unless this is the current or the previous code, as in Keystone."""
    valid = (_generator(secret).generate(time.time() - back) for back in (0, STEP))
    if not any(hmac.compare_digest(each, code.replace(" ", "").encode()) for each in valid):
        raise UsageError("the code is wrong", cure="Try the next one, and check the phone's clock.")


def enrolled(api: Client, user: str = "") -> dict[str, str]:
    """Map the ids of all second factors, or one user's, to their users' ids."""
    query = {"user_id": user} if user else {}
    found = api.listed(IDENTITY, "/credentials", "credentials", type="totp", **query)
    return {each["id"]: each["user_id"] for each in found if each["type"] == "totp"}


def enroll(api: Client, user: str, secret: str) -> None:
    """Store a user's second factor, which ends their sessions. Raises `UsageError` for a second."""
    if enrolled(api, user):
        raise UsageError("you already have a second factor", cure="An admin can reset it.")
    body = {"credential": {"type": "totp", "user_id": user, "blob": secret}}
    api.ask(IDENTITY, "POST", "/credentials", body)


def reset(api: Client, user: str) -> None:
    """Remove a user's second factor."""
    for ident, owner in enrolled(api, user).items():
        if owner == user:
            api.delete(IDENTITY, f"/credentials/{ident}")


def require_of_all(api: Client, required: bool) -> None:
    """Set whether every person needs a second factor."""
    tags.store(api, DEFAULT, NEEDS_TOTP, {"of": "everyone"} if required else {})
