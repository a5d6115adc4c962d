"""Logins for operators' own agents, such as Telegraf. Only hashes of the passwords are stored."""

from __future__ import annotations

import secrets
from typing import Any

from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import MONITORING_WRITERS_KEY
from bob.monitoring import documents
from sidecars.monitoring.api import DATABASES, digest


def add(consul: Consul, name: str) -> str:
    """Create a login and return its password."""
    documents.check_name(name)
    password = secrets.token_hex(16)

    def change(known: dict[str, Any]) -> None:
        if name in known or name in DATABASES:
            raise UsageError(f"the login {name} exists", cure="Choose another name.")
        known[name] = digest(password)

    documents.edit(consul, MONITORING_WRITERS_KEY, change)
    return password


def remove(consul: Consul, name: str) -> None:
    """Revoke a login. Its points stay."""
    documents.remove(consul, MONITORING_WRITERS_KEY, "writer", name)
