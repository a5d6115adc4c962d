"""Generates an action's dialog from the fields of its model."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Literal, get_args, get_origin

from pydantic import SecretStr
from pydantic.fields import FieldInfo

from bob.actions.registry import ACTIONS
from bob.actions.users import Forbidden, NotFound
from bob.backups.records import statuses
from bob.census import projects
from bob.identity.roles import OF_PROJECTS, Role, at_least
from bob.web.source import SLOW_SECONDS
from bob.web.visit import Visit

LINE = 255  # characters; longer fields get a textarea
SPECIAL = {"upload": "file", "totp_secret": "qr"}


@dataclass(frozen=True)
class Input:
    """A form field. `type` is an HTML input type, "select", "textarea" or "qr"."""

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
    if not visit.user.has(ACTIONS[name].roles):
        raise Forbidden(f"this is not open to the role {visit.user.role}")
    choices, inputs = _choices(visit, name, given), []
    given = {**given, **ACTIONS[name].defaults()}
    for key, field in ACTIONS[name].model_fields.items():
        default = "" if field.is_required() or not field.default else str(field.default)
        options = choices.get(key) or _members(field.annotation)
        kind = SPECIAL.get(key) or ("select" if field.title and options else _type(field))
        inputs.append(
            Input(
                key,
                field.title or "",
                kind,
                given.get(key, default),
                (field.examples or [""])[0],
                field.is_required(),
                options,
            )
        )
    return Form(name, inputs)


def _members(annotation: object) -> Sequence[str]:
    if isinstance(annotation, type) and issubclass(annotation, StrEnum):
        return list(annotation)
    return get_args(annotation) if get_origin(annotation) is Literal else ()


def _type(field: FieldInfo) -> str:
    if not field.title:
        return "hidden"
    if field.annotation in (bool, SecretStr):
        return "checkbox" if field.annotation is bool else "password"
    long = any(getattr(each, "max_length", 0) > LINE for each in field.metadata)
    return "textarea" if long else "text"


def _choices(visit: Visit, name: str, given: Mapping[str, str]) -> Mapping[str, Sequence[str]]:
    """Return the options by field; "" selects the default. Other fields take free text."""
    state, user, fields = visit.state, visit.user, ACTIONS[name].model_fields
    found: dict[str, Sequence[str]] = {}
    if "network" in fields or name == "install-metal":
        project = (
            visit.vm(given["vm"]).project if "vm" in given else "" if user.admin else user.project
        )

        def read() -> dict[str, list[str]]:
            known = state.projects.require().values()
            admin = next((e.id for e in known if (e.name, e.department) == ("admin", "")), "")
            return projects.launchable(state.cloud().api, project or admin)

        usable = visit.source("Choices", project, read, 60).get(SLOW_SECONDS)
        found |= {key: ["", *names] for key, names in (usable or {}).items()}
    if "project" in fields and fields["project"].title:
        own = [e for e in (state.projects.get(SLOW_SECONDS) or {}).values() if user.sees(e.id)]
        for key, names in (
            ("project", {e.full_name for e in own}),
            ("department", {e.department for e in own}),
        ):
            found[key] = sorted({"", given.get(key, ""), *names})
    if "role" in fields and not user.admin:
        auditor = [Role.AUDITOR] * (user.auditor and name == "add-token")
        found["role"] = [each for each in OF_PROJECTS if at_least(user.role, each)] + auditor
    if user.admin and (view := visit.read(state.view)):
        found |= {
            "host": ["", *(view.compute or view.specs)],
            "target": list(statuses(view.routines)),
        }
    return found
