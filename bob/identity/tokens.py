"""API tokens: Keystone's application credentials, which the console's API accepts too."""

from __future__ import annotations

import re
import secrets
from dataclasses import dataclass
from datetime import UTC, datetime

from bob.clients.openstack import IDENTITY, Client
from bob.durations import iso
from bob.identity import extension, roles
from bob.identity.roles import Role

FORMAT = re.compile(r"bob_([0-9a-f]{32})_([\w-]{1,200})", re.ASCII)
MOST = 50


@dataclass(frozen=True)
class Token:
    """An API token without its secret. `project` is an id, and `expires` a Unix time."""

    id: str
    name: str
    project: str
    role: str
    expires: float | None


def read_all(api: Client, user: str) -> list[Token]:
    """List a user's tokens by name, including those made through OpenStack's API."""
    found = api.listed(
        IDENTITY, f"/users/{user}/application_credentials", "application_credentials"
    )
    return [
        Token(
            each["id"],
            each["name"],
            each["project_id"],
            roles.highest([role["name"] for role in each["roles"]]) or "other",
            each["expires_at"]
            and datetime.fromisoformat(each["expires_at"]).replace(tzinfo=UTC).timestamp(),
        )
        for each in sorted(found, key=lambda each: each["name"])
    ]


def create(api: Client, user: str, project: str, name: str, role: Role, expires: float) -> str:
    """Create a token with a role that the user has in the project, and return it."""
    new = {
        "name": name,
        "secret": (secret := secrets.token_hex(24)),
        "expires_at": iso(expires),
        "roles": [{"id": extension.ensure_role(api, roles.IN_KEYSTONE[role])}],
    }
    made = extension.as_user(api, user, project).ask(
        IDENTITY, "POST", f"/users/{user}/application_credentials", {"application_credential": new}
    )
    return f"bob_{made['application_credential']['id']}_{secret}"


def revoke(api: Client, user: str, ident: str) -> None:
    """Delete a token. Idempotent."""
    api.delete(IDENTITY, f"/users/{user}/application_credentials/{ident}")
