"""What users do to their own account: password, second factor and API tokens."""

from __future__ import annotations

import time
from functools import partial
from typing import Literal

from pydantic import Field, SecretStr

from bob.actions.model import Action, Line, Outcome, Plan, Scene, Text, command
from bob.actions.roles import refuse_reserved
from bob.actions.users import Forbidden, User
from bob.census.projects import Project
from bob.clients.openstack import Client
from bob.durations import parse_seconds
from bob.errors import UsageError
from bob.identity import accounts, extension, grants, tokens, totp
from bob.identity.accounts import Actor
from bob.identity.roles import OF_PROJECTS, PEOPLE, Role, at_least, highest
from bob.projects import clouds_file, naming
from bob.services.tls import endpoint
from sidecars.openstack.keystone_logins import SHORTEST_PASSWORD

LOG_IN = "Your sessions have ended. Log in again."


def owner(api: Client, user: User, name: str) -> Actor:
    """Return the user, or for a cloud admin the one named. A login link stands for `admin`."""
    if user.id and name in ("", user.name):
        return Actor(user.id, user.name)
    if not user.admin:
        raise Forbidden("only a cloud admin manages the tokens of others")
    return accounts.find(api, name or "admin")


def in_person(user: User) -> User:
    """Return the user, or raise `Forbidden` for an API token."""
    if user.credential:
        raise Forbidden("an API token cannot do this", cure="Log in with your password.")
    return user


def _own(scene: Scene) -> Actor:
    if not (user := in_person(scene.user)).id:
        raise UsageError("this session has no account", cure="Log in with a password.")
    return refuse_reserved(Actor(user.id, user.name))


class ChangePassword(Action):
    label = "Change the password"
    roles = PEOPLE

    current: SecretStr = Field(title="Current password", max_length=255)
    new: SecretStr = Field(title="New password", min_length=SHORTEST_PASSWORD, max_length=72)
    keep_tokens: bool = Field(False, title="Keep my API tokens")

    def plan(self, scene: Scene) -> Plan:
        if "/" in (user := _own(scene)).name:
            raise UsageError("your password is in a directory", cure="Change it there.")

        def change() -> Outcome:
            passwords = self.current.get_secret_value(), self.new.get_secret_value()
            accounts.change_password(scene.api(), user.id, *passwords)
            if not self.keep_tokens:
                accounts.revoke_credentials(scene.api(), user)
            return Outcome([LOG_IN])

        return Plan(f"Change the password of {user.name}", "", first=change)


class EnrollTotp(Action):
    label = "Set up a second factor"
    roles = PEOPLE

    totp_secret: str = Field(pattern=totp.SECRET, repr=False, description="20 bytes in base32.")
    code: str = Field(title="The app's code", max_length=16)

    @classmethod
    def defaults(cls) -> dict[str, str]:
        return {"totp_secret": totp.new_secret()}

    def plan(self, scene: Scene) -> Plan:
        user = _own(scene)
        extension.require(scene.consul)
        totp.check(self.totp_secret, self.code)

        def enroll() -> Outcome:
            totp.enroll(scene.api(), user.id, self.totp_secret)
            return Outcome([LOG_IN])

        warning = "A clouds.yaml with your password stops working. Use an API token instead."
        return Plan(f"Set up a second factor for {user.name}", "", first=enroll, warning=warning)


class AddToken(Action):
    label = "Create an API token"
    roles = PEOPLE

    name: Line = Field(title="Name", examples=["laptop"])
    role: Literal["member", "vm-operator", "project-admin", "auditor", "admin"] = Field(
        "member", title="Role"
    )
    expires: Text = Field("90d", title="Expires in")
    project: Text = Field("", title="Project", description="Default: the current one.")
    user: Line = Field("", description="For a cloud admin: whose token it is.")

    def plan(self, scene: Scene) -> Plan:
        api, role = scene.api(), Role(self.role)
        user = owner(api, in_person(scene.user), self.user)
        naming.check("token", self.name)
        seconds = parse_seconds(self.expires, "--expires", "3650d")
        extension.require(scene.consul)
        project = self._project(scene, user, role)
        known = [each.name.lower() for each in tokens.read_all(api, user.id)]
        if self.name.lower() in known or len(known) >= tokens.MOST:
            what = f"a token {self.name}" if self.name.lower() in known else f"{tokens.MOST} tokens"
            raise UsageError(f"{user.name} already has {what}", cure="Revoke one first.")

        def create() -> Outcome:
            url, cluster = endpoint.public_url(scene.consul), scene.view().cluster.name
            login = {
                **api.login,
                "auth_url": f"{url}/keystone/v3",
                "ca": endpoint.trusted(scene.consul),
            }
            token = tokens.create(api, user.id, project.id, self.name, role, time.time() + seconds)
            file = clouds_file.of_token(cluster, login, token)
            return Outcome(secrets={"token": token, "clouds.yaml": file})

        options = {
            "role": role,
            "expires": self.expires,
            "user": user.name,
            "project": project.full_name,
        }
        line = command("token", "add", self.name, **options)
        return Plan(f"Create the token {self.name} of {user.name}", line, first=create)

    def _project(self, scene: Scene, user: Actor, role: Role) -> Project:
        """Return the token's project. Raises `Forbidden` unless the user has the role there."""
        own = grants.assignments(scene.api(), user.id)
        held = {
            (e.scope, found) for e in own if e.place == "project" and (found := highest([e.role]))
        }
        allowed = sorted(
            {scope for scope, its in held if its in (role, Role.ADMIN) or at_least(its, role)}
        )
        default = scene.user.project if user.id == scene.user.id else ""
        if not (self.project or default) and (user.name == "admin" or role not in OF_PROJECTS):
            default = "default/admin"
        if not (self.project or default) and len(allowed) > 1:
            raise UsageError(f"{user.name} is in several projects", cure="Choose one: --project")
        if (
            allowed
            and (project := scene.project(self.project or default or allowed[0])).id in allowed
        ):
            return project
        raise Forbidden(f"{user.name} does not have the role {role} in this project")


class RevokeToken(Action):
    label, destructive = "Revoke", True
    roles = PEOPLE

    name: Text
    user: Line = Field("", description="For a cloud admin: whose token it is.")

    def plan(self, scene: Scene) -> Plan:
        user = owner(
            scene.api(), scene.user if scene.user.admin else in_person(scene.user), self.user
        )
        for each in tokens.read_all(scene.api(), user.id):
            if self.name in (each.name, each.id):
                return Plan(
                    f"Revoke the token {each.name} of {user.name}",
                    command("token", "rm", each.name, user=user.name),
                    first=partial(tokens.revoke, scene.api(), user.id, each.id),
                )
        raise UsageError(f"{user.name} has no token {self.name!r}", cure="See: bob token ls")
