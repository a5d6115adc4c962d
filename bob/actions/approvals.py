"""Actions on approval rules and requests."""

from __future__ import annotations

import time
from functools import partial
from typing import ClassVar

from pydantic import Field

from bob.actions.model import Action, Key, Plan, Scene, Text, command
from bob.actions.users import NotFound
from bob.approvals import decide, rules, store
from bob.approvals.decide import Event, Ticket
from bob.approvals.rules import RequestKind, Rule
from bob.errors import UsageError
from bob.identity import departments, extension
from bob.identity.restrictions import CLOUD
from bob.identity.roles import MANAGERS, MEMBERS, Role
from bob.operations.record import new_id


class OnRule(Action):
    kind: RequestKind = Field(title="Kind of request")
    project: Text = Field("", title="Only in the project")
    department: Text = Field("", title="Only in the department")

    def scope(self, scene: Scene) -> tuple[str, str]:
        """Return the rule's scope and its name."""
        if self.project:
            project = scene.project(self.project, self.department)
            return f"project/{project.id}", project.full_name
        if self.department:
            domain = departments.find(scene.api(), self.department)
            return f"department/{domain['id']}", domain["name"]
        return CLOUD, ""

    def storing(self, scene: Scene, rule: Rule) -> Plan:
        """Return the plan that stores or removes a rule."""
        verb, place = "set" if rule.approvers else "rm", {rule.scope.partition("/")[0]: rule.name}
        title = f"approval for {rule.kind} in {rule.name or 'all projects'}"
        return Plan(
            f"Require {title}" if rule.approvers else f"Stop requiring {title}",
            command("approval", verb, rule.kind, by=",".join(rule.approvers), **place),
            first=partial(rules.store, scene.consul, rule),
        )


class SetRule(OnRule):
    label = "Require approval"

    by: Text = Field(
        "project-admin",
        title="Approvers, in order",
        examples=["project-admin, department-admin, admin"],
    )

    def plan(self, scene: Scene) -> Plan:
        approvers = rules.parse_approvers(self.by)
        if self.kind is not RequestKind.QUOTA:
            extension.require(scene.consul)
        return self.storing(scene, Rule(self.kind, *self.scope(scene), approvers))


class RemoveRule(OnRule):
    label, destructive = "Remove the rule", True

    def plan(self, scene: Scene) -> Plan:
        known = {e.scope: e.name for e in rules.read_all(scene.consul) if e.kind is self.kind}
        named = [
            s for s, name in known.items() if name == self.project and s.startswith("project/")
        ]
        scope = (
            named[0] if named and not self.department else self.scope(scene)[0]
        )  # it may be deleted
        if scope not in known:
            raise UsageError("there is no such rule", cure="See: bob approval ls")
        return self.storing(scene, Rule(self.kind, scope, known[scope], ()))


class OnRequest(Action):
    """Adds an event of the kind `what` to a request."""

    what: ClassVar[str]
    roles: ClassVar[tuple[Role, ...]] = MEMBERS

    request: Key
    comment: str = Field("", title="Comment", max_length=1000)

    def changed(self, ticket: Ticket, event: Event, role: Role) -> Ticket:
        """Return the request after the event. Raises `UsageError`."""
        return decide.decided(ticket, event, role, new_id())

    def plan(self, scene: Scene) -> Plan:
        user, ticket = scene.user, store.read(scene.consul, self.request)
        if ticket is None or not user.sees(ticket.project):
            raise NotFound("there is no such request", cure="See: bob request ls")
        event = Event(time.time(), user.name, self.what, self.comment, user.id)
        self.changed(ticket, event, user.role)
        if self.what == decide.APPROVED and ticket.quota and ticket.department:
            departments.check_share(scene.api(), ticket.department, ticket.project, ticket.quota)
        step = ticket.approved

        def change(now: Ticket) -> Ticket:
            if self.what == decide.APPROVED and now.approved != step:
                raise UsageError("this step has just been approved")
            return self.changed(now, event, user.role)

        return Plan(
            f"{self.label}: {ticket.title}",
            self.line(),
            first=partial(store.change, scene.consul, ticket.id, change),
            warning=f"{ticket.user} asks for: {ticket.command or ticket.title}"
            * (self.what == decide.APPROVED),
            project=ticket.project,
        )

    def line(self) -> str:
        """Return the equivalent CLI command."""
        return command("request", self.label.lower(), self.request, comment=self.comment)


class Approve(OnRequest):
    label, what, roles = "Approve", decide.APPROVED, MANAGERS


class Refuse(OnRequest):
    label, what, roles = "Refuse", decide.REFUSED, MANAGERS


class Withdraw(OnRequest):
    label, what = "Withdraw", decide.WITHDRAWN

    def changed(self, ticket: Ticket, event: Event, role: Role) -> Ticket:
        return decide.withdrawn(ticket, event)

    def line(self) -> str:
        return ""


class Comment(OnRequest):
    label, what = "Comment", decide.COMMENTED

    comment: str = Field(title="Comment", min_length=1, max_length=1000)

    def changed(self, ticket: Ticket, event: Event, role: Role) -> Ticket:
        return decide.commented(ticket, event)

    def line(self) -> str:
        return command("request", "comment", self.request, self.comment)
