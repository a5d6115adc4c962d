"""Previews an action, or writes it to the audit log and submits its operation."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field, replace

from bob.actions import audit
from bob.actions.model import Action, Call, Plan, Scene
from bob.actions.users import Forbidden
from bob.clients.http import Unreachable
from bob.keys import ACTION_INPUTS, AUDIT
from bob.operations.kind import SafetyCheck, kind_of, refuse_held, submit
from bob.operations.orders import Order, give
from bob.operations.patience import once_fit
from bob.operations.record import ConsulStore, Request, State, new_id


@dataclass(frozen=True)
class Result:
    """The preview or outcome of an action.

    Each of `checks` must be accepted by name. `done` says why there is nothing to do.
    """

    title: str
    command: str
    steps: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    checks: list[SafetyCheck] = field(default_factory=list)
    done: str = ""
    task: str = ""
    operation: str = ""


def perform(action: Action, scene: Scene, accepted: Sequence[str] = (), *, dry_run: bool) -> Result:
    """Authorize and plan an action, then carry it out unless `dry_run` is set.

    Raises the same errors as the CLI. A refused action is not recorded.
    """
    if scene.user.role not in action.roles:
        raise Forbidden(f"the role {scene.user.role} may not do this")
    plan, ident = action.plan(scene), new_id()
    result = Result(plan.title, plan.command, warnings=[plan.warning] * bool(plan.warning))
    if request := _request(plan, ident, scene):
        request, view = replace(request, accepted=tuple(accepted)), scene.view()
        kind = kind_of(request.kind)
        if reason := kind.done(request, view):
            refuse_held(ConsulStore(scene.consul), kind.scopes(request, view), request.target)
            return replace(result, done=reason)
        view = once_fit(kind, request, view, scene.view)
        scene = replace(scene, view=lambda: view)
        checks = list(kind.guards(request, view))
        flags = "".join(f" --accept {each.name}" for each in checks if each.name in accepted)
        result = replace(
            result,
            command=plan.command + flags,
            checks=checks,
            steps=[step.title for step in kind.steps(request)],
            warnings=[*result.warnings, *kind.warnings(request, view)],
        )
    if dry_run:
        return result
    entry = audit.Entry(ident, scene.user.name, plan.title, result.command, plan.project, plan.vm)
    if operation := _commit(plan, entry, request, scene):
        audit.link(scene.consul, ident, operation)
    return replace(result, task=ident, operation=operation)


def _request(plan: Plan, ident: str, scene: Scene) -> Request | None:
    if not isinstance(call := plan.work, Call):
        return call
    params = {
        "action": ident,
        "title": plan.title,
        "scope": call.scope,
        "repeatable": call.repeatable,
        "member_of": "" if scene.user.admin else scene.user.project,
        "grants": call.grants,
    }
    return Request(call.kind, call.target, params)


def _commit(plan: Plan, entry: audit.Entry, request: Request | None, scene: Scene) -> str:
    kv, store, user = scene.consul.kv, ConsulStore(scene.consul), scene.user
    with ExitStack() as undo:
        audit.add(scene.consul, entry)
        undo.callback(kv.delete, AUDIT + entry.id)
        plan.first()
        undo.callback(plan.undo)
        if isinstance(call := plan.work, Call):
            member = None if user.admin else {"token": user.token, "project": user.project}
            given = {"function": call.function, "arguments": call.arguments, "member": member}
            kv.put(ACTION_INPUTS + entry.id, json.dumps(given))
            undo.callback(kv.delete, ACTION_INPUTS + entry.id)
        try:
            made = request and submit(store, request, scene.view(), f"{user.name} (web)").operation
        except Unreachable:  # the operation may have been recorded anyway
            undo.pop_all()
            raise
        undo.pop_all()
    if made and request and made.state is State.FAILED and not made.taking_back:
        give(store, made.id, Order.RETRY, request.accepted)
    return made.id if made else ""
