"""Requests in Consul. A change, its notices and the robot's queue entry are one transaction."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from typing import Any

from pydantic import TypeAdapter

from bob.approvals import decide, notices
from bob.approvals.decide import APPROVED, DONE, PENDING, REFUSED, Event, Ticket
from bob.clients.consul import Consul, KvEntry, Txn
from bob.errors import Conflict, UsageError
from bob.identity.departments import described
from bob.identity.roles import Role
from bob.keys import DUE_TICKETS, QUOTA_REQUESTS, TICKET_WORK, TICKETS

KEPT, OF_A_PROJECT, ATTEMPTS = 500, 20, 5
_JSON = TypeAdapter(Ticket)


def of_quota_request(old: Mapping[str, Any]) -> Ticket:
    """Convert the fields of a `bob.projects.approvals.QuotaRequest`."""
    state = {"granted": DONE}.get(old["state"], old["state"])
    what = APPROVED if state == DONE else REFUSED
    return Ticket(
        **{
            key: old[key]
            for key in ("id", "at", "user", "project", "project_name", "reason", "quota")
        },
        title=f"Set the quota of {old['project_name']} to {described(old['quota'])}",
        command="",
        user_id="",
        department="",
        approvers=(Role.ADMIN,),
        state=state,
        approved=int(state == DONE),
        events=(Event(old["decided_at"], old["decided_by"], what, old["comment"]),)
        * (state != PENDING),
    )


def _parse(entry: KvEntry) -> Ticket:
    is_old = entry.key.startswith(QUOTA_REQUESTS)
    return of_quota_request(entry.json()) if is_old else _JSON.validate_json(entry.value)


def _entries(consul: Consul) -> list[tuple[KvEntry, Ticket]]:
    found = (
        (each, _parse(each)) for each in consul.kv.list(QUOTA_REQUESTS) + consul.kv.list(TICKETS)
    )
    return sorted(found, key=lambda pair: pair[1].id)


def _entry(consul: Consul, ident: str) -> KvEntry | None:
    found = (consul.kv.get(each + ident, consistent=True) for each in (TICKETS, QUOTA_REQUESTS))
    return next(filter(None, found), None) if ident.isascii() and ident.isalnum() else None


def read_all(consul: Consul) -> list[Ticket]:
    """List the requests, oldest first."""
    return [ticket for _, ticket in _entries(consul)]


def read(consul: Consul, ident: str) -> Ticket | None:
    """Return a request, or None."""
    return _parse(entry) if (entry := _entry(consul, ident)) else None


def add(consul: Consul, ticket: Ticket, work: Mapping[str, Any] | None = None) -> None:
    """Store a new request with the work that it will run. Raises `UsageError` at the limit.

    A quota request replaces the project's pending one. It has a new id, so that an approver grants
    only what they have read.
    """
    known = _entries(consul)
    own = [(e, t) for e, t in known if (t.project, t.state) == (ticket.project, PENDING)]
    if len(own) >= OF_A_PROJECT:
        cure = "Wait for a decision, or withdraw one."
        raise UsageError(f"the project has {OF_A_PROJECT} pending requests", cure=cure)
    txn = _saving(consul, None, ticket)
    if work:
        txn.set(TICKET_WORK + ticket.id, json.dumps(work))
    txn.commit()
    replaced = [entry for entry, each in own if each.quota and ticket.quota]
    for entry in replaced + [entry for entry, each in known if not each.is_open][:-KEPT]:
        consul.kv.delete(entry.key, cas=entry.modify_index)


def change(consul: Consul, ident: str, how: Callable[[Ticket], Ticket]) -> Ticket:
    """Replace a request with the result of `how`, which is called again after a lost race."""
    for _ in range(ATTEMPTS):
        if (entry := _entry(consul, ident)) is None:
            raise UsageError(f"there is no request {ident!r}", cure="See: bob request ls")
        after = how(before := _parse(entry))
        if after == before or _saving(consul, entry, after).commit().ok:
            return after
    raise Conflict("the request keeps changing", cure="Try again.")


def pending(consul: Consul, project: str) -> list[Ticket]:
    """List a project's pending requests."""
    return [e for e in read_all(consul) if (e.project, e.state) == (project, PENDING)]


def refuse_orphans(consul: Consul, project: str) -> None:
    """Refuse the pending requests of a deleted project."""
    event = Event(time.time(), "Bob", REFUSED, "The project was deleted.")
    for each in pending(consul, project):
        change(consul, each.id, lambda it: decide.closed(it, event) if it.state == PENDING else it)


def _saving(consul: Consul, entry: KvEntry | None, ticket: Ticket) -> Txn:
    txn = consul.txn()
    if entry:
        txn.check_index(entry.key, entry.modify_index).delete(QUOTA_REQUESTS + ticket.id)
    txn.set(TICKETS + ticket.id, _JSON.dump_json(ticket))
    if ticket.state == APPROVED:
        txn.set(DUE_TICKETS + ticket.id, "")
    elif not ticket.is_open:
        txn.delete(DUE_TICKETS + ticket.id).delete(TICKET_WORK + ticket.id)
    for notice in decide.notices(_parse(entry) if entry else None, ticket):
        notices.queue(txn, notice)
    return txn
