"""Turns an action that needs approval into a request, with its work frozen as it was planned."""

from __future__ import annotations

import time
from dataclasses import asdict, replace

from bob.actions import calling
from bob.actions.model import Call, Outcome, Plan, Scene
from bob.approvals import rules, store
from bob.approvals.decide import Ticket
from bob.errors import UsageError
from bob.identity.roles import Role


def approvers(plan: Plan, scene: Scene) -> tuple[Role, ...]:
    """Return who must approve a plan, in order. A cloud admin needs nobody."""
    if scene.user.admin or not plan.needs:
        return ()
    known = rules.read_all(scene.consul)
    department = scene.project(plan.project).department_id if known else ""
    return rules.approvers(known, plan.needs, plan.project, department) or plan.approvers


def as_request(plan: Plan, scene: Scene, ident: str, order: tuple[Role, ...], reason: str) -> Plan:
    """Return the plan that files `plan` as the request `ident`."""
    user, project, quota, work = scene.user, scene.project(plan.project), {}, None
    if isinstance(plan.work, Call) and plan.work.function == "quota":
        quota = {key: value for key, value in plan.work.arguments.items() if key != "project"}
    elif not user.id:
        raise UsageError("this session is too old to make a request", cure="Log in again.")
    elif request := calling.request_of(plan, ident, user):
        given = calling.input_of(plan, replace(user, token=""))
        work = {"request": asdict(request), "input": given, "spends": plan.spends}
    who = user.name, user.id, project.id, project.name, project.department_id
    ticket = Ticket(
        ident, time.time(), plan.title, plan.command, *who, order, reason, plan.vm, quota
    )

    def file() -> Outcome:
        store.add(scene.consul, ticket, work)
        return Outcome([f"It runs once it is approved by: {', then '.join(order)}. See Requests."])

    return Plan(f"Request: {plan.title}", plan.command, first=file, project=project.id, vm=plan.vm)
