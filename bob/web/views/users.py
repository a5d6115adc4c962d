"""Users, their roles, and one's own account."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from fastapi import Query

from bob.actions.users import Forbidden, NotFound, Role
from bob.census.projects import place_names
from bob.identity import grants, tokens
from bob.identity.roster import Person, Roster
from bob.web.views.paging import Number, Paging, Search, cut, search
from bob.web.visit import AsAuditor, AsPerson, Visit

Name = Annotated[str, Query(max_length=255, description="For admins and auditors: another user.")]


@dataclass(frozen=True)
class GrantRow:
    """A role of a user or group. `place` is a project or a department, or "" for the cloud."""

    kind: str
    name: str
    role: Role
    place: str


@dataclass(frozen=True)
class Users:
    """A page of users with their own grants, the groups' grants, and the directories' URLs."""

    users: list[Person]
    paging: Paging
    grants: list[GrantRow]
    directories: dict[str, list[str]]
    totp_for_all: bool
    totp_groups: list[str]


@dataclass(frozen=True)
class Membership:
    """A user's highest role in a project, whether direct or by a group."""

    project: str
    name: str
    role: Role


@dataclass(frozen=True)
class Account:
    """A user with their projects and API tokens. A list is null while it is unknown."""

    user: Person
    own: bool
    grants: list[GrantRow]
    projects: list[Membership] | None
    tokens: list[tokens.Token] | None


def grants_in(visit: Visit, scope: str | None = None) -> list[GrantRow] | None:
    """List all grants, or those in one project."""
    roster, known = visit.read(visit.state.roster), visit.read(visit.state.projects)
    if roster is None:
        return None
    names = place_names(known or {})
    return [
        GrantRow(each.actor.kind, each.actor.name, each.role, names.get(each.scope, each.scope))
        for each in roster.grants
        if scope in (None, each.scope)
    ]


def users(visit: AsAuditor, q: Search = "", page: Number = 1) -> Users:
    """The local users, and those of directories whom Keystone has seen."""
    roster = visit.read(visit.state.roster) or Roster([], [], {}, False, [])
    found, paging = cut(search(roster.users, q, lambda each: f"{each.name} {each.email}"), page)
    shown = {each.name for each in found}
    own = [each for each in grants_in(visit) or () if each.kind != "user" or each.name in shown]
    return Users(found, paging, own, roster.directories, roster.totp_for_all, roster.totp_groups)


def account(visit: AsPerson, user: Name = "") -> Account | None:
    """The user's projects, second factor and API tokens, or null. A login link shows `admin`."""
    me, state = visit.user, visit.state
    if user not in ("", me.name) and not me.reads_all:
        raise Forbidden("you can see only your own account")
    name = user or (me.name if me.token else "admin")
    if (roster := visit.read(state.roster)) is None:
        return None
    own = (
        Person(me.id, name, "", "/" not in name, True, "off") if me.id and name == me.name else None
    )
    if (person := next((e for e in roster.users if e.name == name), own)) is None:
        raise NotFound("there is no such user")
    ident, visit.read_only = person.id, not (own or me.admin)
    made = visit.read(
        visit.source("Tokens", ident, lambda: tokens.read_all(state.cloud().api, ident), 30)
    )
    roles = visit.read(
        visit.source("Roles", ident, lambda: grants.projects_of(state.cloud().api, ident), 30)
    )
    known = (visit.read(state.projects) or {}).values()
    projects = (
        None
        if roles is None
        else [Membership(e.id, e.full_name, roles[e.id]) for e in known if e.id in roles]
    )
    direct = [each for each in grants_in(visit) or () if (each.kind, each.name) == ("user", name)]
    return Account(person, bool(own), direct, projects, made)
