"""A route and a form for each action, and the VM console."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Any

from fastapi import Depends, FastAPI, Query, Request, Response

from bob.actions import vms
from bob.actions.model import Action, Scene
from bob.actions.performing import Result, perform
from bob.actions.registry import ACTIONS
from bob.web import forms
from bob.web.rendering import render
from bob.web.visit import API, AsOperator, AsPerson, Visit, allowing

A_MINUTE = 60  # rate limit for one member's actions
Accept = Annotated[tuple[str, ...], Query(description="Overrides the safety check of this name.")]
Reason = Annotated[str, Query(max_length=500, description="For the approvers, if it needs any.")]
DryRun = Annotated[bool, Query(description="Only check it, and show its command and its steps.")]


@dataclass(frozen=True)
class Console:
    """noVNC's page, with a token that expires in half an hour."""

    url: str
    command: str


def scene_of(request: Request, visit: Visit, *, dry_run: bool) -> Scene:
    """Return the context for a user's action, after applying the rate limit."""
    state = visit.state
    if not (dry_run or visit.user.admin):
        request.app.state.actions.count({visit.user.name: A_MINUTE})
    view = state.view.require if dry_run and not visit.user.admin else state.site.view
    sources = view, state.vms.require, state.projects.require
    return Scene(
        visit.user, state.site.consul, *sources, state.site.node, lambda: state.cloud().api
    )


def _route(kind: type[Action]) -> Callable[..., Result]:
    def act(
        request: Request,
        visit: Any,
        action: Any,
        accept: Accept = (),
        dry_run: DryRun = False,
        reason: Reason = "",
    ) -> Result:
        with request.app.state.slots.taken():
            return perform(
                action,
                scene_of(request, visit, dry_run=dry_run),
                accept,
                dry_run=dry_run,
                reason=reason,
            )

    act.__annotations__ |= {
        "action": kind,
        "visit": Annotated[Visit, Depends(allowing(*kind.roles))],
    }
    return act


def open_console(request: Request, visit: AsOperator, vm: str) -> Console:
    """Opens a VM's graphical console, and records who did."""
    with request.app.state.slots.taken():
        scene = scene_of(request, visit, dry_run=False)
        return Console(*vms.open_console(scene, visit.state.cloud().api, vm))


def form(request: Request, visit: AsPerson, name: str) -> Response:
    """Render an action's dialog, prefilled from the query string."""
    return render(request, "form", forms.form(visit, name, request.query_params))


def register(app: FastAPI) -> None:
    """Add the action, form and VM console routes to the app."""
    for name, kind in ACTIONS.items():
        app.post(
            f"{API}/actions/{name}",
            name=name,
            tags=["actions"],
            summary=kind.label,
            description=f"For the roles: {', '.join(kind.roles)}.",
        )(_route(kind))
    app.post(f"{API}/vms/{{vm}}/console", tags=["actions"])(open_console)
    app.get("/actions/{name}", include_in_schema=False)(form)
