"""Requests for more quota, and who decided them."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace

from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.keys import QUOTA_REQUESTS

PENDING, GRANTED, REFUSED = "pending", "granted", "refused"
KEPT = 200
UNITS = {
    "cores": "cores",
    "memory": "GiB of memory",
    "disk": "GiB of disk",
    "addresses": "floating IPs",
}


@dataclass(frozen=True)
class QuotaRequest:
    """A request for more quota. `project` is an id; `quota` has the limits, memory in MiB."""

    id: str
    project: str
    project_name: str
    user: str
    at: float
    quota: dict[str, int]
    reason: str
    state: str = PENDING
    decided_by: str = ""
    decided_at: float = 0.0
    comment: str = ""

    @property
    def wanted(self) -> str:
        """The requested limits as text, e.g. "8 cores, 16 GiB of memory"."""
        limits = ((name, n / 1024 if name == "memory" else n) for name, n in self.quota.items())
        return ", ".join(f"{number:.12g} {UNITS[name]}" for name, number in limits)


def read_all(consul: Consul) -> list[QuotaRequest]:
    """Return all requests, oldest first."""
    return [QuotaRequest(**entry.json()) for entry in consul.kv.list(QUOTA_REQUESTS)]


def pending(consul: Consul, ident: str) -> QuotaRequest:
    """Return the request with this id. Raises `UsageError` unless it is pending."""
    found = next((each for each in read_all(consul) if each.id == ident), None)
    if found is None:
        raise UsageError(f"there is no request {ident!r}", cure="See: bob project requests")
    if found.state != PENDING:
        raise UsageError(f"{found.decided_by} has already {found.state} this request")
    return found


def add(consul: Consul, request: QuotaRequest) -> None:
    """Store a request, replacing the project's pending one.

    The replacement has a new id, so that an admin grants only the request that they have read.
    """
    entries = consul.kv.list(QUOTA_REQUESTS)
    decided = [each for each in entries if each.json()["state"] != PENDING]
    former = [e for e in entries if e not in decided and e.json()["project"] == request.project]
    _store(consul, request)
    for each in (*former, *decided[:-KEPT]):
        consul.kv.delete(each.key, cas=each.modify_index)


def _store(consul: Consul, request: QuotaRequest) -> None:
    consul.kv.put(QUOTA_REQUESTS + request.id, json.dumps(asdict(request)))


def decide(consul: Consul, ident: str, state: str, by: str, comment: str = "") -> None:
    """Grant or refuse a request. If two admins decide at once, one gets `UsageError`."""
    decision = {"state": state, "decided_by": by, "decided_at": time.time(), "comment": comment}
    entry = consul.kv.get(QUOTA_REQUESTS + ident)
    decided = json.dumps(asdict(pending(consul, ident)) | decision)
    if not (entry and consul.kv.put(entry.key, decided, cas=entry.modify_index)):
        raise UsageError("the request has just changed", cure="See: bob project requests")


def reopen(consul: Consul, ident: str) -> None:
    """Return a granted request to pending, after its quota could not be applied."""
    for each in read_all(consul):
        if each.id == ident and each.state == GRANTED:
            _store(consul, replace(each, state=PENDING, decided_by="", decided_at=0.0, comment=""))


@contextmanager
def granting(consul: Consul, ident: str, by: str, comment: str) -> Iterator[None]:
    """Mark a request as granted, and reopen it if the block fails to set the quota."""
    decide(consul, ident, GRANTED, by, comment)
    try:
        yield
    except BaseException:
        reopen(consul, ident)
        raise
