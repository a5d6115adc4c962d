"""Requests that need approval, and the rules behind them."""

from __future__ import annotations

from dataclasses import dataclass

from bob.actions.users import NotFound
from bob.approvals import decide, store
from bob.approvals.decide import Ticket
from bob.approvals.rules import Rule
from bob.identity.restrictions import CLOUD
from bob.web.site import Approvals
from bob.web.views.paging import Number, Paging, cut
from bob.web.visit import AsPerson, Visit


@dataclass(frozen=True)
class RequestRow:
    """A request, and whether it is the user's own or theirs to decide now."""

    request: Ticket
    own: bool
    may_decide: bool


@dataclass(frozen=True)
class Requests:
    """A page of requests, the open ones first, and the rules that apply to the user."""

    requests: list[RequestRow]
    paging: Paging
    rules: list[Rule]


def visible(visit: Visit) -> list[Ticket]:
    """List the requests of the projects that the user sees, oldest first."""
    known = visit.read(visit.state.approvals) or Approvals()
    return [each for each in known.tickets if visit.user.sees(each.project)]


def _row(visit: Visit, ticket: Ticket) -> RequestRow:
    user = visit.user
    may = user.works_in(ticket.project) and not decide.obstacle(
        ticket, user.name, user.id, user.role
    )
    return RequestRow(ticket, ticket.is_by(user.name, user.id), may)


def requests(visit: AsPerson, page: Number = 1) -> Requests:
    """The requests of the projects that the user sees."""
    user, rules = visit.user, visit.need(visit.state.approvals).rules
    found, paging = cut(
        sorted(visible(visit), key=lambda each: (each.is_open, each.id))[::-1], page
    )
    own = (
        e
        for e in rules
        if e.scope in (CLOUD, f"department/{user.department}")
        or user.sees(e.scope.partition("/")[2])
    )
    return Requests([_row(visit, each) for each in found], paging, list(own))


def request(visit: AsPerson, ticket: str) -> RequestRow:
    """One request with its decisions and comments."""
    visit.need(visit.state.approvals)
    cached = next((each for each in visible(visit) if each.id == ticket), None)
    found = cached or store.read(visit.state.site.consul, ticket[:26])  # it may be a moment old
    if found is None or not visit.user.sees(found.project):
        raise NotFound(
            "there is no such request",
            cure="If it is in another of your projects, switch under Account.",
        )
    visit.read_only = not visit.user.works_in(found.project)
    return _row(visit, found)
