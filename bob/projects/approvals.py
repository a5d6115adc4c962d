"""The quota requests among `bob.approvals`, as `bob project requests` and `grant` see them."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace

from bob.approvals import store
from bob.approvals.decide import APPROVED, COMMENTED, DONE, FAILED, Event, Ticket, decided
from bob.approvals.decide import PENDING as PENDING
from bob.approvals.decide import REFUSED as REFUSED
from bob.clients.consul import Consul
from bob.errors import UsageError
from bob.identity.departments import described
from bob.identity.roles import Role

GRANTED = "granted"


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
        return described(self.quota)


def among(tickets: Iterable[Ticket]) -> list[QuotaRequest]:
    """Select and convert the quota requests."""
    found = []
    for it in (each for each in tickets if each.quota):
        head = it.id, it.project, it.project_name, it.user, it.at, it.quota, it.reason
        if it.state == PENDING:
            found.append(QuotaRequest(*head))
            continue
        last = [each for each in it.events if each.what not in (COMMENTED, DONE)][-1]
        state = GRANTED if it.state in (APPROVED, DONE) else REFUSED
        found.append(QuotaRequest(*head, state, last.user, last.at, last.text))
    return found


def read_all(consul: Consul) -> list[QuotaRequest]:
    """Return all quota requests, oldest first."""
    return among(store.read_all(consul))


def pending(consul: Consul, ident: str) -> QuotaRequest:
    """Return the request with this id. Raises `UsageError` unless it is pending."""
    found = next((each for each in read_all(consul) if each.id == ident), None)
    if found is None:
        raise UsageError(f"there is no request {ident!r}", cure="See: bob project requests")
    if found.state != PENDING:
        raise UsageError(f"{found.decided_by} has already {found.state} this request")
    return found


def add(consul: Consul, request: QuotaRequest) -> None:
    """Store a request for a cloud admin, replacing the project's pending one."""
    store.add(consul, store.of_quota_request(asdict(request)))


def decide(consul: Consul, ident: str, state: str, by: str, comment: str = "") -> None:
    """Grant or refuse a request as admin; the caller sets the quota. Raises `UsageError`."""
    event = Event(time.time(), by, APPROVED if state == GRANTED else REFUSED, comment)

    def change(ticket: Ticket) -> Ticket:
        if (after := decided(ticket, event, Role.ADMIN, "")).state == PENDING:
            cure = f"Approve one step: bob request approve {ident}"
            raise UsageError("this request needs more than one approval", cure=cure)
        return replace(after, state=DONE) if state == GRANTED else after

    store.change(consul, pending(consul, ident).id, change)


def reopen(consul: Consul, ident: str) -> None:
    """Return a granted request to pending, after its quota could not be applied."""
    event = Event(time.time(), "Bob", FAILED, "The quota could not be set.")

    def change(old: Ticket) -> Ticket:
        new = replace(old, state=PENDING, approved=old.approved - 1, events=(*old.events, event))
        return new if old.state == DONE else old

    if store.read(consul, ident):
        store.change(consul, ident, change)


@contextmanager
def granting(consul: Consul, ident: str, by: str, comment: str) -> Iterator[None]:
    """Mark a request as granted, and reopen it if the block fails to set the quota."""
    decide(consul, ident, GRANTED, by, comment)
    try:
        yield
    except BaseException:
        reopen(consul, ident)
        raise
