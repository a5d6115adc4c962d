"""Generates an action's dialog from the fields of its model."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from pydantic import SecretStr
from pydantic.fields import FieldInfo

from bob.actions.registry import ACTIONS
from bob.actions.users import Forbidden, NotFound
from bob.backups.records import statuses
from bob.census import projects
from bob.web.source import SLOW_SECONDS
from bob.web.visit import Visit

LINE = 255  # characters; longer fields get a textarea


@dataclass(frozen=True)
class Input:
    """A form field. `type` is an HTML input type, "select" or "textarea"."""

    name: str
    title: str
    type: str
    value: str
    hint: str
    required: bool
    choices: Sequence[str]


@dataclass(frozen=True)
class Form:
    """The form of the action called `name`."""

    name: str
    inputs: list[Input]


def form(visit: Visit, name: str, given: Mapping[str, str]) -> Form:
    """Build an action's form, prefilled from `given`. Raises `NotFound` or `Forbidden`."""
    if name not in ACTIONS:
        raise NotFound("there is no such action")
    if visit.user.role not in ACTIONS[name].roles:
        raise Forbidden(f"this is not open to the role {visit.user.role}")
    choices, inputs = _choices(visit, name), []
    for key, field in ACTIONS[name].model_fields.items():
        default = "" if field.is_required() or not field.default else str(field.default)
        kind = "select" if field.title and key in choices else _type(field)
        inputs.append(
            Input(
                key,
                field.title or "",
                kind,
                given.get(key, default),
                (field.examples or [""])[0],
                field.is_required(),
                choices.get(key, ()),
            )
        )
    return Form(name, inputs)


def _type(field: FieldInfo) -> str:
    if not field.title:
        return "hidden"
    if field.annotation in (bool, SecretStr):
        return "checkbox" if field.annotation is bool else "password"
    long = any(getattr(each, "max_length", 0) > LINE for each in field.metadata)
    return "textarea" if long else "text"


def _choices(visit: Visit, name: str) -> Mapping[str, Sequence[str]]:
    """Return the options by field; "" selects the default. Other fields take free text."""
    state, user = visit.state, visit.user
    if name == "launch":

        def read() -> dict[str, list[str]]:
            known = state.projects.require().values()
            admin = next((e.id for e in known if (e.name, e.department) == ("admin", "")), "")
            return projects.launchable(state.cloud().api, admin if user.admin else user.project)

        found = visit.source("Images", user.admin or user.project, read, 60).get(SLOW_SECONDS)
        return {key: ["", *names] for key, names in (found or {}).items()}
    if user.admin and (view := visit.read(state.view)):
        return {
            "host": ["", *(view.compute or view.specs)],
            "target": list(statuses(view.routines)),
        }
    return {}
