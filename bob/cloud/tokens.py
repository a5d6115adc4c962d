"""Caches a Keystone token on the workstation, because each login costs a password hash."""

from __future__ import annotations

import hashlib
import json
import time
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any

from bob import paths
from bob.errors import UsageError

REUSED = 0.5  # fraction of a token's lifetime; the rest lets the last command finish


@dataclass(frozen=True)
class Token:
    """A token with Keystone's `document` about it, and how to reach the services in its catalog."""

    id: str = field(repr=False)
    document: dict[str, Any]
    ca_file: str = ""
    interface: str = "public"
    region: str = ""

    @property
    def is_admin(self) -> bool:
        """Whether the token has the admin role."""
        return any(each["name"] == "admin" for each in self.document.get("roles", ()))

    def endpoint(self, service: str) -> str:
        """Return the URL of a type of service; "" if the catalog has none."""
        found = (
            str(each["url"]).rstrip("/")
            for entry in self.document.get("catalog", ())
            for each in entry["endpoints"]
            if (entry["type"], each["interface"]) == (service, self.interface)
            and self.region in ("", each["region"])
        )
        return next(found, "")


def file_of(owner: object) -> Path | None:
    """Return the token file for a cluster name or a login; None without a home directory."""
    key = hashlib.sha256(json.dumps(owner, sort_keys=True).encode()).hexdigest()[:32]
    with suppress(UsageError):
        return paths.state_dir() / "tokens" / key
    return None


def load(file: Path | None) -> Token | None:
    """Read a token unless missing, corrupt, exposed or too old. Revocation is not checked."""
    with suppress(OSError, ValueError, KeyError, TypeError, paths.Exposed):
        token = Token(**json.loads((paths.read_private(file) if file else None) or b""))
        issued, expires = (
            datetime.fromisoformat(token.document[key]).timestamp()
            for key in ("issued_at", "expires_at")
        )
        if time.time() < issued + REUSED * (expires - issued):
            return token
    return None


def store(file: Path | None, token: Token) -> None:
    """Write a token, readable by its owner alone. If that fails, the next command logs in."""
    with suppress(OSError):
        if file:
            paths.write_private(file, json.dumps(asdict(token)).encode(), durable=False)
