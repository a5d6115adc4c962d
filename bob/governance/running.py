"""Runs each approved request once, and records its result.

The last approval has fixed the operation's id, and Consul takes an id only once. So a new leader
can repeat every step here.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from dataclasses import asdict
from typing import Any

from bob.actions import audit, calling, people
from bob.actions.model import Plan
from bob.actions.users import Role, User
from bob.approvals import decide, store
from bob.approvals.decide import APPROVED, DONE, FAILED, Event, Ticket
from bob.clients.consul import Consul
from bob.clients.http import Refused
from bob.clients.openstack import Client
from bob.errors import BobError, NotYet, Permanent, ScopeHeld, Temporary
from bob.identity import extension
from bob.keys import ACTION_INPUTS, DUE_TICKETS, HISTORY, TICKET_WORK
from bob.metering import budgets
from bob.operations import record
from bob.operations.kind import kind_of, refuse_held, submit
from bob.operations.record import FINISHED, ConsulStore, Operation, Request, State
from bob.state.view import ClusterView


def advance(
    consul: Consul, ident: str, view: Callable[[], ClusterView], api: Callable[[], Client]
) -> None:
    """Start an approved request, or close it once it has run. Raises `BobError` if it must wait."""
    if (ticket := store.read(consul, ident)) is None or ticket.state != APPROVED:
        consul.kv.delete(DUE_TICKETS + ident)
    elif entry := record.find(consul, ticket.task):
        if (operation := Operation.model_validate_json(entry.value)).state in FINISHED:
            cause = operation.cause.removeprefix(f"“{ticket.title}”: ") or "it was aborted"
            _close(consul, ticket, "" if operation.state is State.DONE else cause)
    elif len(kept := consul.kv.keys(HISTORY)) >= record.KEPT and kept[0] > HISTORY + ticket.task:
        _close(
            consul, ticket, "it is too old to tell whether it has run; check before you ask again"
        )
    else:
        try:
            _start(consul, ticket, view, api)
        except (Temporary, ScopeHeld, NotYet, Refused):
            raise
        except BobError as error:
            _close(consul, ticket, error.message)


def _work(consul: Consul, ticket: Ticket) -> dict[str, Any]:
    if ticket.quota:
        call = people.setting(ticket.project, ticket.project_name, ticket.department, ticket.quota)
        plan, admin = Plan(ticket.title, "", call), User("", Role.ADMIN)
        request = calling.request_of(plan, "", admin)
        return {
            "request": request and asdict(request),
            "input": calling.input_of(plan, admin),
            "spends": False,
        }
    if entry := consul.kv.get(TICKET_WORK + ticket.id, consistent=True):
        return dict(entry.json())
    raise Permanent("its arguments are lost")


def _start(
    consul: Consul, ticket: Ticket, view: Callable[[], ClusterView], api: Callable[[], Client]
) -> None:
    work, operations = _work(consul, ticket), ConsulStore(consul)
    params = work["request"]["params"] | {"action": ticket.task}
    request, seen = Request(work["request"]["kind"], work["request"]["target"], params), view()
    refuse_held(operations, kind_of(request.kind).scopes(request, seen))
    kind_of(request.kind).check(request, seen)
    if work["spends"]:
        budgets.check(consul, ticket.project)
    if not ticket.quota:
        extension.issue(api(), ticket.user_id, ticket.project, 1)  # the requester may have left
    approvers = ", ".join(each.user for each in ticket.events if each.what == APPROVED)
    title = f"{ticket.title}, approved by {approvers}"
    audit.add(
        consul,
        audit.Entry(
            ticket.task, ticket.user, title, ticket.command, ticket.project, ticket.vm, ticket.task
        ),
    )
    if work["input"]:
        consul.kv.put(ACTION_INPUTS + ticket.task, json.dumps(work["input"] | {"approved": True}))
    submit(operations, request, seen, f"{ticket.user} (approved)", ticket.task)


def _close(consul: Consul, ticket: Ticket, error: str) -> None:
    event = Event(time.time(), "Bob", FAILED if error else DONE, error)
    consul.kv.delete(ACTION_INPUTS + ticket.task)
    store.change(consul, ticket.id, lambda it: decide.closed(it, event) if it.is_open else it)
