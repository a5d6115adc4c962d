"""A request that needs approval, and how decisions change it. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from bob.approvals.notices import Notice
from bob.errors import UsageError
from bob.identity.roles import Role, at_least

PENDING, APPROVED, DONE, FAILED = "pending", "approved", "done", "failed"
REFUSED, WITHDRAWN, COMMENTED = "refused", "withdrawn", "commented"
MOST_COMMENTS = 50


@dataclass(frozen=True)
class Event:
    """A comment, a decision or a result. An operator's link or command has no `user_id`."""

    at: float
    user: str
    what: str
    text: str = ""
    user_id: str = ""


@dataclass(frozen=True)
class Ticket:
    """A request, of which the first `approved` of its `approvers` have agreed.

    `project` and `department` are ids. `task` is the id under which it runs, and `quota` has the
    limits of a quota request.
    """

    id: str
    at: float
    title: str
    command: str
    user: str
    user_id: str
    project: str
    project_name: str
    department: str
    approvers: tuple[Role, ...]
    reason: str = ""
    vm: str = ""
    quota: dict[str, int] = field(default_factory=dict)
    state: str = PENDING
    approved: int = 0
    task: str = ""
    events: tuple[Event, ...] = ()

    @property
    def is_open(self) -> bool:
        """Whether it awaits a decision or its run."""
        return self.state in (PENDING, APPROVED)

    @property
    def awaits(self) -> Role | None:
        """The role that decides next."""
        return self.approvers[self.approved] if self.state == PENDING else None

    def is_by(self, user: str, user_id: str) -> bool:
        """Return whether this user has made the request."""
        return user == self.user or (user_id == self.user_id != "")


def check_pending(ticket: Ticket) -> None:
    """Raise `UsageError` unless a request is pending."""
    if ticket.state != PENDING:
        raise UsageError(f"this request is already {ticket.state}")


def obstacle(ticket: Ticket, user: str, user_id: str, role: Role) -> str:
    """Return why a user cannot decide the next step, or "".

    A higher role may stand in, unless it has its own turn later. A cloud admin always may, so that
    no request is stuck for lack of an approver.
    """
    if (step := ticket.awaits) is None:
        return f"this request is already {ticket.state}"
    if ticket.is_by(user, user_id):
        return "nobody decides their own request"
    if role is Role.ADMIN:
        return ""
    if not at_least(role, step) or role in ticket.approvers[ticket.approved + 1 :]:
        return f"this request awaits the role {step}"
    earlier = [each.user for each in ticket.events if each.what == APPROVED][: ticket.approved]
    return "you have approved an earlier step" * (user in earlier)


def decided(ticket: Ticket, event: Event, role: Role, task: str) -> Ticket:
    """Apply an approval or a refusal. The last approval fixes `task`. Raises `UsageError`."""
    if reason := obstacle(ticket, event.user, event.user_id, role):
        raise UsageError(reason)
    if event.what == REFUSED:
        return closed(ticket, event)
    ticket = replace(ticket, events=(*ticket.events, event), approved=ticket.approved + 1)
    is_last = ticket.approved == len(ticket.approvers)
    return replace(ticket, state=APPROVED, task=task) if is_last else ticket


def withdrawn(ticket: Ticket, event: Event) -> Ticket:
    """Withdraw a pending request. Raises `UsageError`."""
    check_pending(ticket)
    if not ticket.is_by(event.user, event.user_id):
        raise UsageError(f"only {ticket.user} can withdraw this request")
    return closed(ticket, event)


def commented(ticket: Ticket, event: Event) -> Ticket:
    """Add a comment. Raises `UsageError` at the limit."""
    if len(ticket.events) >= MOST_COMMENTS:
        raise UsageError(f"a request takes {MOST_COMMENTS} comments")
    return replace(ticket, events=(*ticket.events, event))


def closed(ticket: Ticket, event: Event) -> Ticket:
    """End a request in the state that the event names."""
    return replace(ticket, state=event.what, events=(*ticket.events, event))


def notices(before: Ticket | None, after: Ticket) -> Iterator[Notice]:
    """Yield whom to tell of a change: the next approvers, and the requester."""
    event = after.events[-1] if before and after.events else None
    news = f"{event.user}: {event.what}. {event.text}" if event else ""
    lines = f"From {after.user}, in the project {after.project_name}.", after.command, after.reason
    body, page = "\n".join(filter(None, (*lines, news))), f"/requests/{after.id}"
    own = event is None or after.is_by(event.user, event.user_id)
    if (role := after.awaits) and (own or (before and before.awaits != role)):
        scopes = {Role.PROJECT_ADMIN: after.project, Role.DEPARTMENT_ADMIN: after.department}
        yield Notice(
            title=f"Approval needed: {after.title}",
            body=body,
            page=page,
            role=role,
            scope=scopes.get(role, ""),
            but=after.user_id,
            operators=role is Role.ADMIN,
        )
    if event and not own and after.user_id and (event.what != APPROVED or not after.is_open):
        title = f"{event.what.capitalize()}: {after.title}"
        yield Notice(title=title, body=body, page=page, user=after.user_id)
