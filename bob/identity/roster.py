"""An overview of all users, grants and directories. Reading it contacts no directory."""

from __future__ import annotations

from dataclasses import dataclass

from bob.clients.openstack import Client
from bob.identity import accounts, grants, tags, totp
from bob.identity.accounts import DEFAULT, USER, Actor
from sidecars.openstack.keystone_logins import DISABLED, NEEDS_TOTP


@dataclass(frozen=True)
class Person:
    """A local user, or one whom Keystone has seen in a directory. `totp`: on, required or off."""

    id: str
    name: str
    email: str
    local: bool
    enabled: bool
    totp: str


@dataclass(frozen=True)
class Roster:
    """Who can log in. `directories` maps their names to their URLs."""

    users: list[Person]
    grants: list[grants.Grant]
    directories: dict[str, list[str]]
    totp_for_all: bool
    totp_groups: list[str]


def read(api: Client) -> Roster:
    """Read the roster, without OpenStack's service users."""
    actors, found, domains = accounts.known(api), grants.assignments(api), accounts.domains(api)
    has, enrolled = {(each.actor, each.role) for each in found}, set(totp.enrolled(api).values())
    everyone = any(each["id"] == DEFAULT and tags.read(each, NEEDS_TOTP) for each in domains)

    def person(user: Actor) -> Person:
        required = (everyone or (user.id, NEEDS_TOTP) in has) and user.name != "admin"
        state = "on" if user.id in enrolled else "required" if required else "off"
        enabled = user.enabled and (user.id, DISABLED) not in has
        return Person(user.id, user.name, user.email, user.is_local, enabled, state)

    named = sorted(actors.values(), key=lambda each: each.name)
    return Roster(
        [person(each) for each in named if each.kind == USER and (each.id, "service") not in has],
        grants.of_people(found, actors),
        {each["name"]: urls for each in domains if (urls := accounts.servers_of(each))},
        everyone,
        [each.name for each in named if each.kind != USER and (each.id, NEEDS_TOTP) in has],
    )
