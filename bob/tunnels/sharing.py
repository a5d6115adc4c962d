"""A cluster's consent that a manager carries its console, and reads its summary with a token."""

from __future__ import annotations

import hashlib
import hmac
import json
import secrets

from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import SHARED_WITH
from bob.services.catalogue import own_catalogue
from bob.services.jobs import is_current
from bob.services.specs import read_spec
from bob.services.tls.endpoint import HAPROXY
from tunnel.clusters import TOKEN_PREFIX, Cluster


def share(consul: Consul, manager: str, public: str) -> tuple[str, str]:
    """Return the console's URL at a manager and a new token, which replaces its earlier one."""
    if not public.startswith("https://"):
        cure = "Give it a certificate. Then invite this cluster with --again, and join again."
        raise UsageError(f"the manager {manager} has no TLS, which the console needs", cure=cure)
    if (spec := read_spec(consul, HAPROXY)) and not is_current(own_catalogue(), HAPROXY, spec):
        raise UsageError("the load balancer is outdated", cure=f"Run: bob deploy {HAPROXY}")
    place, token = Cluster(0, public), TOKEN_PREFIX + secrets.token_urlsafe(32)
    record = {"host": place.console_host.lower(), "digest": _digest(token)}
    consul.kv.put(SHARED_WITH + manager, json.dumps(record))
    return place.console, token


def revoke(consul: Consul, manager: str) -> None:
    """Revoke a manager's token, and close the console to its tunnel."""
    consul.kv.delete(SHARED_WITH + manager)


def holder(consul: Consul, token: str) -> str:
    """Return the manager that has this token, or "". It needs no quorum."""
    for entry in consul.kv.list_stale(SHARED_WITH):
        if hmac.compare_digest(entry.json()["digest"], _digest(token)):
            return entry.key.removeprefix(SHARED_WITH)
    return ""


def _digest(token: str) -> str:
    return hashlib.sha256(token.encode()).hexdigest()
