"""Previews an action, or writes it to the audit log and submits it, if need be for approval."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace

from bob.actions import audit, calling, requesting
from bob.actions.model import Action, Outcome, Plan, Scene
from bob.actions.users import Forbidden, Role
from bob.clients.http import Unreachable
from bob.errors import BobError, Temporary
from bob.keys import ACTED_KEY, ACTION_INPUTS, AUDIT
from bob.metering import budgets
from bob.operations.kind import SafetyCheck, kind_of, refuse_held, submit
from bob.operations.orders import Order, give
from bob.operations.patience import once_fit
from bob.operations.record import ConsulStore, Request, State, new_id


@dataclass(frozen=True)
class Result:
    """The preview or outcome of an action.

    Each of `checks` must be accepted by name. `done` says why there is nothing to do. With
    `approvers`, the action becomes a `request` and runs once they agree. `secrets` are shown once.
    """

    title: str
    command: str
    steps: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    checks: list[SafetyCheck] = field(default_factory=list)
    done: str = ""
    task: str = ""
    operation: str = ""
    approvers: list[Role] = field(default_factory=list)
    request: str = ""
    log: list[str] = field(default_factory=list)
    secrets: dict[str, str] = field(default_factory=dict, repr=False)


def perform(
    action: Action, scene: Scene, accepted: Sequence[str] = (), *, dry_run: bool, reason: str = ""
) -> Result:
    """Authorize and plan an action, then carry it out unless `dry_run` is set.

    Raises the same errors as the CLI. A refused action is not recorded.
    """
    if not scene.user.has(action.roles):
        raise Forbidden(f"the role {scene.user.role} may not do this")
    if Role.AUDITOR not in action.roles:
        scene = replace(scene, user=scene.user.acting)
    plan, ident = action.plan(scene), new_id()
    if plan.spends and not scene.user.admin:
        budgets.check(scene.consul, plan.project)
    result = Result(plan.title, plan.command, warnings=[plan.warning] * bool(plan.warning))
    if approvers := requesting.approvers(plan, scene):
        result = replace(result, approvers=list(approvers), request="" if dry_run else ident)
        reason = reason or getattr(action, "reason", "")
        plan = requesting.as_request(plan, scene, ident, approvers, reason)
    if request := calling.request_of(plan, ident, scene.user):
        request, view = replace(request, accepted=tuple(accepted)), scene.view()
        kind = kind_of(request.kind)
        if done := kind.done(request, view):
            refuse_held(ConsulStore(scene.consul), kind.scopes(request, view), request.target)
            return replace(result, done=done)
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
    outcome, operation = _commit(plan, entry, request, scene)
    if operation:
        audit.link(scene.consul, ident, operation)
    if isinstance(outcome, Outcome):
        result = replace(result, log=list(outcome.log), secrets=dict(outcome.secrets))
    with suppress(BobError):  # the secrets must not be lost over this
        if result.log:
            audit.set_log(scene.consul, ident, result.log)
        if not operation:
            scene.consul.kv.put(ACTED_KEY, ident)
    return replace(result, task=ident, operation=operation)


def _commit(
    plan: Plan, entry: audit.Entry, request: Request | None, scene: Scene
) -> tuple[object, str]:
    kv, store, user = scene.consul.kv, ConsulStore(scene.consul), scene.user
    requester = f"{user.name} (web)" if scene.node else user.name
    with ExitStack() as undo:
        audit.add(scene.consul, entry)
        undo.callback(kv.delete, AUDIT + entry.id)
        try:
            outcome = plan.first()
        except Temporary:  # it may have taken effect
            undo.pop_all()
            audit.set_error(scene.consul, entry.id, "it failed, but may have taken effect")
            raise
        undo.callback(plan.undo)
        if given := calling.input_of(plan, user):
            kv.put(ACTION_INPUTS + entry.id, json.dumps(given))
            undo.callback(kv.delete, ACTION_INPUTS + entry.id)
        try:
            made = request and submit(store, request, scene.view(), requester).operation
        except Unreachable:  # the operation may have been recorded anyway
            undo.pop_all()
            raise
        undo.pop_all()
    if made and request and made.state is State.FAILED and not made.taking_back:
        give(store, made.id, Order.RETRY, request.accepted)
    return outcome, made.id if made else ""
