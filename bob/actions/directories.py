"""Actions on LDAP and Active Directory."""

from __future__ import annotations

import shlex
from functools import partial

from pydantic import Field, SecretStr

from bob.actions import roles as granting
from bob.actions.model import Action, Key, Line, Outcome, Plan, Scene, Text, command
from bob.actions.users import NotFound
from bob.errors import UsageError
from bob.identity import accounts, directories, extension, probing
from bob.identity.accounts import GROUP, Actor
from bob.identity.grants import Grant
from bob.identity.roles import PEOPLE, Role
from bob.keys import DUE_CHECKS_KEY
from bob.operations.record import new_id

SETTINGS = {"bind_dn", "base", "user_base", "group_base", "filter", "name_attribute"}


def _mapped(scene: Scene, text: str) -> Grant:
    """Parse GROUP=ROLE or GROUP=ROLE:PLACE. A group's name may contain any of these signs."""
    group, _, right = text.rpartition("=")
    name, _, place = right.strip().partition(":")
    if not group.strip() or name not in PEOPLE:
        cure = f"Write GROUP=ROLE:PROJECT. The roles: {', '.join(PEOPLE)}."
        raise UsageError(f"--map {text!r} is not valid", cure=cure)
    where = ("", place) if name == Role.DEPARTMENT_ADMIN else (place, "")
    try:
        scope, _ = granting.scope_of(scene, Role(name), *where)
    except NotFound:
        raise UsageError(f"there is no project {place!r}", cure="bob project add NAME") from None
    return Grant(Actor("", group.strip(), GROUP), Role(name), scope)


class AddDirectory(Action):
    label = "Connect a directory"

    name: Text = Field(title="Name", examples=["corp"])
    urls: Text = Field(title="Servers", examples=["ldaps://dc1.example.net"])
    bind_dn: Line = Field(title="Bind DN", examples=["bob@example.net"])
    password: SecretStr = Field(title="Its password", max_length=1024)
    ca: str = Field("", title="CA certificate, unless it is a public one", max_length=65536)
    base: Line = Field("", title="Base DN", examples=["detected"])
    name_attribute: Text = Field("", title="Login attribute", examples=["uid or sAMAccountName"])
    user_base: Line = Field("", title="Users' DN", examples=["the base DN"])
    group_base: Line = Field("", title="Groups' DN", examples=["the base DN"])
    filter: str = Field("", title="Only users that match this LDAP filter", max_length=2000)
    map: str = Field(
        "",
        title="Roles of groups, one on each line",
        max_length=8192,
        examples=["Developers=member:shop"],
    )
    check: bool = Field(False, title="Only test it")

    def plan(self, scene: Scene) -> Plan:
        """Plan without a bind: previews with a half-typed password could lock the account."""
        settings = probing.Settings(
            urls := self.urls.replace(",", " ").split(),
            password=self.password.get_secret_value(),
            ca=self.ca and probing.read_ca(self.ca.encode()),
            **(options := self.model_dump(include=SETTINGS)),
        )
        probing.connection(settings)
        extension.require(scene.consul)
        directories.check_name(api := scene.api(), self.name)
        lines = [each for each in self.map.splitlines() if each.strip()]
        mapped = [_mapped(scene, each) for each in lines]

        def connect() -> Outcome:
            layout = probing.probe(api, settings)
            for each in mapped:
                probing.check_group(api, layout, each.actor.name)
            if not self.check:
                scene.consul.kv.put(DUE_CHECKS_KEY, new_id())
                directories.connect(api, self.name, layout, mapped)
            found = layout.users.described("users"), layout.groups.described("groups")
            return Outcome([f"{layout.kind} at {layout.options['suffix']}", *found])

        line = command(
            "directory",
            "add",
            self.name,
            *urls,
            **options,
            ca=self.ca and "CA.pem",
            check=self.check,
        )
        replaces = self.name in accounts.directories(api) and not self.check
        return Plan(
            f"{'Test' if self.check else 'Connect'} the directory {self.name}",
            line + "".join(f" --map {shlex.quote(each)}" for each in lines),
            first=connect,
            warning="This replaces all its settings. The roles stay." * replaces,
        )


class RemoveDirectory(Action):
    label, destructive = "Remove the directory", True

    name: Key

    def plan(self, scene: Scene) -> Plan:
        return Plan(
            f"Remove the directory {self.name}",
            command("directory", "rm", self.name),
            first=partial(
                directories.remove, scene.api(), directories.find(scene.api(), self.name)
            ),
            warning="Its users lose their roles, second factors and API tokens. VMs stay.",
        )
