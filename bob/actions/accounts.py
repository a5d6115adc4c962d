"""A cloud admin's actions on users."""

from __future__ import annotations

import secrets
from abc import abstractmethod
from contextlib import suppress
from functools import partial
from typing import Annotated, ClassVar

from pydantic import Field

from bob.actions import roles as granting
from bob.actions.model import Action, Line, Outcome, Plan, Scene, Text, command
from bob.clients.openstack import IDENTITY, Client
from bob.errors import BobError, UsageError
from bob.identity import accounts, extension, grants, totp
from bob.identity.accounts import Actor
from bob.identity.roles import Role
from bob.projects import naming
from sidecars.openstack.keystone_logins import NEEDS_TOTP

Email = Annotated[str, Field(max_length=254, pattern=r"^([\w.+'=-]+@[\w.-]+)?$")]


class AddUser(Action):
    label = "Add a user"

    name: Line = Field(title="Name")
    email: Email = Field("", title="Mail address")
    role: granting.RoleName = Field("member", title="Role")
    project: Text = Field("", title="Project")
    department: Text = Field("", title="Department")

    def plan(self, scene: Scene) -> Plan:
        naming.check_user(self.name)
        api, role = scene.api(), Role(self.role)
        scope, place = granting.scope_of(scene, role, self.project, self.department)
        if accounts.lookup(api, self.name):
            raise UsageError(f"the user {self.name} already exists", cure="Give them a role.")

        def create() -> Outcome:
            granting.prepare(scene.consul, role)
            user = accounts.create(api, self.name, password := secrets.token_hex(12), self.email)
            try:
                grants.add(api, grants.Grant(user, role, scope))
            except BobError:
                with suppress(BobError):
                    api.delete(IDENTITY, user.path)
                raise
            return Outcome(secrets={"password": password})

        if "project" in place:
            place["department"], _, place["project"] = place["project"].rpartition("/")
        line = command("user", "add", self.name, role=role, email=self.email, **place)
        return Plan(f"Add the user {self.name}", line, first=create)


class OnUser(Action):
    """An action on one user. `verb` is that of `bob user`."""

    verb: ClassVar[str]
    warning: ClassVar[str] = ""
    only_local: ClassVar[bool] = False

    user: Line

    @abstractmethod
    def apply(self, api: Client, user: Actor) -> object:
        """Make the change."""

    def plan(self, scene: Scene) -> Plan:
        user = granting.refuse_reserved(accounts.find(scene.api(), self.user))
        if self.only_local and not user.is_local:
            cure = "Change it there. To lock the user out of this cloud: bob user disable"
            raise UsageError(f"{user.name} is in a directory", cure=cure)
        line = command("user", self.verb, user.name, *self.model_dump(exclude={"user"}).values())
        first = partial(self.apply, scene.api(), user)
        return Plan(f"{self.label}: {user.name}", line, first=first, warning=self.warning)


class Disable(OnUser):
    label, verb, destructive = "Disable", "disable", True
    warning = "Sessions end, and API tokens are deleted. SSH keys inside VMs stay valid."

    def apply(self, api: Client, user: Actor) -> None:
        accounts.set_enabled(api, user, False)


class Enable(OnUser):
    label, verb = "Enable", "enable"

    def apply(self, api: Client, user: Actor) -> None:
        accounts.set_enabled(api, user, True)


class Remove(OnUser):
    label, verb, destructive, only_local = "Delete", "rm", True, True
    warning = "The projects keep their VMs. SSH keys inside VMs stay valid."

    def apply(self, api: Client, user: Actor) -> None:
        accounts.remove(api, user)


class ResetPassword(OnUser):
    label, verb, destructive, only_local = "Reset the password", "password", True, True
    warning = Disable.warning

    def apply(self, api: Client, user: Actor) -> Outcome:
        accounts.set_password(api, user, password := secrets.token_hex(12))
        return Outcome(secrets={"password": password})


class SetEmail(OnUser):
    label, verb, only_local = "Set the mail address", "email", True

    email: Email = Field("", title="Mail address")

    def apply(self, api: Client, user: Actor) -> None:
        api.ask(IDENTITY, "PATCH", user.path, {"user": {"email": self.email}})


class ResetTotp(OnUser):
    label, verb, destructive = "Reset the second factor", "reset-totp", True
    warning = "Anyone with the password can then set up a new one."

    def apply(self, api: Client, user: Actor) -> None:
        totp.reset(api, user.id)


class RequireTotp(Action):
    label = "Require a second factor"

    user: Line = Field("", title="Of the user")
    group: Line = Field("", title="Or of the group", examples=["DIRECTORY/NAME"])
    everyone: bool = Field(False, title="Or of everyone")
    off: bool = Field(False, title="Remove this requirement")

    def plan(self, scene: Scene) -> Plan:
        if sum(map(bool, (self.user, self.group, self.everyone))) != 1:
            raise UsageError("give a user, a group or everyone")
        extension.require(scene.consul)
        first, who = partial(totp.require_of_all, scene.api(), not self.off), "everyone"
        if not self.everyone:
            named = granting.named(self.user, self.group)
            actor = granting.refuse_reserved(
                accounts.find(scene.api(), who := named.name, named.kind)
            )
            first = partial(accounts.set_flag, scene.api(), actor, NEEDS_TOTP, not self.off)
        ending = "Their sessions end, and a clouds.yaml with a password stops working."
        return Plan(
            f"{'Stop requiring' if self.off else 'Require'} a second factor of {who}",
            command("user", "require-totp", self.user, **self.model_dump(exclude={"user"})),
            first=first,
            warning="" if self.off else ending,
        )
