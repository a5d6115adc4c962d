"""Login links and sessions, signed with a key that is derived from the manager's host key."""

from __future__ import annotations

import hmac
import re
import secrets

LINK, SESSION = "link", "session"
SECONDS = {LINK: 600, SESSION: 8 * 3600}
FORM = re.compile(r"(([0-9]{1,12})\.[0-9a-f]{16})\.([0-9a-f]{64})")


def issue(host_key: str, purpose: str, now: float) -> str:
    """Return a new code. `host_key` is the text of the private key's file."""
    body = f"{int(now) + SECONDS[purpose]}.{secrets.token_hex(8)}"
    return f"{body}.{_signature(host_key, purpose, body)}"


def is_valid(host_key: str, purpose: str, code: str, now: float) -> bool:
    """Return whether the code was issued for this purpose, and has not expired."""
    if not (parts := FORM.fullmatch(code)) or now >= int(parts[2]):
        return False
    return hmac.compare_digest(parts[3], _signature(host_key, purpose, parts[1]))


def _signature(host_key: str, purpose: str, body: str) -> str:
    return hmac.new(host_key.encode(), f"bob sites {purpose} {body}".encode(), "sha256").hexdigest()
