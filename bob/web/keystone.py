"""Logins through Keystone. The role admin in any project is admin of the whole cloud."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bob.actions.users import Role, User
from bob.clients.http import Answer, Http
from bob.clients.openstack import Client
from bob.clients.openstack.session import TOKEN_HEADER
from bob.errors import UsageError
from bob.identity import accounts, extension, grants, roles, totp
from bob.web.sessions import SESSION_SECONDS, NotLoggedIn, Session

SECONDS = 30.0
WRONG = "the user name or the password is wrong"
USED = 0.9  # share of the token's lifetime that a session uses
REFUSALS = (
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.UNAUTHORIZED,
    HTTPStatus.FORBIDDEN,
    HTTPStatus.NOT_FOUND,
)


@dataclass(frozen=True)
class Factor:
    """A TOTP code, with the `secret` to enroll if the user has none yet."""

    code: str = ""
    secret: str = field(default="", repr=False)


class NeedsFactor(NotLoggedIn):
    """The password is right, but a code is missing. With a `secret`, the user must enroll."""

    def __init__(self, user: str, secret: str = "") -> None:
        cure = (
            "Scan this with an authenticator app, and enter its code."
            if secret
            else "Enter your authenticator app's code."
        )
        super().__init__("you need a second factor", cure=cure)
        self.user, self.secret = user, secret


class Keystone:
    """A client of Keystone's authentication API. Calls raise `Unreachable` while it is down."""

    def __init__(self, auth_url: str, ca: Path | None, api: Client) -> None:
        self._api = api
        self._url, self._ca = urlsplit(auth_url.rstrip("/").removesuffix("/v3")), ca

    def log_in(self, name: str, password: str, project: str, factor: Factor = Factor()) -> Session:
        """Log in to `project`, or else the user's default or main one. Raises `NotLoggedIn`."""
        if not accounts.is_storable(name):
            raise NotLoggedIn(WRONG)
        short, domain = accounts.login_name(self._api, name)
        user = {"name": short, "domain": {"id": domain}}
        first = {"password": {"user": user | {"password": password}}}
        both = first | {"totp": {"user": user | {"passcode": factor.code.replace(" ", "")}}}
        answer = self._token(both if factor.code and not factor.secret else first)
        if receipt := answer.json().get("receipt"):
            self._enroll(receipt["user"], factor)
            answer = self._token(both)
        if project or not _user(answer):
            return self.switch(answer.header, answer.json()["token"]["user"]["id"], project)
        return _session(answer)

    def _enroll(self, user: Mapping[str, str], factor: Factor) -> None:
        if totp.enrolled(self._api, user["id"]):
            raise NeedsFactor(user["name"])
        if not factor.secret:
            raise NeedsFactor(user["name"], totp.new_secret())
        try:
            totp.check(factor.secret, factor.code)
        except UsageError as error:
            raise NotLoggedIn(error.message, cure=error.cure) from None
        totp.enroll(self._api, user["id"], factor.secret)

    def by_credential(self, ident: str, secret: str) -> Session:
        """Log in with an API token. Raises `NotLoggedIn`."""
        return _session(self._token({"application_credential": {"id": ident, "secret": secret}}))

    def switch(self, token: str, user: str, project: str) -> Session:
        """Exchange a token for one in `project`, or with "" where the user's role is highest."""
        known = {
            e["id"]: e["name"]
            for e in self._ask("GET", "projects", token).json().get("projects", ())
        }
        for ident in grants.projects_of(self._api, user):
            if known.get(ident, "service") != "service" and project.lower() in (
                "",
                known[ident].lower(),
                ident,
            ):
                return _session(
                    self._token({"token": {"id": token}}, scope={"project": {"id": ident}})
                )
        raise NotLoggedIn(
            f"you are not a member of {project or 'any project'}", cure="Ask an admin for a role."
        )

    def renew(self, user: User) -> Session:
        """Return a session with a new token of full lifetime. Raises `UsageError`."""
        token = extension.call(self._api, "renew", token=user.token)["token"]
        return _session(self._ask("GET", "tokens", token))

    def confirms(self, user: User) -> bool:
        """Whether the user's token is still valid and has the same role.

        False once the user is deleted or disabled, loses the role or changes the password.
        """
        answer = self._ask("GET", "tokens", user.token)
        now = None if answer.status in REFUSALS else _user(answer)
        return bool(now and now.role is user.role and now.auditor >= user.auditor)

    def _token(self, methods: Mapping[str, Any], **more: Any) -> Answer:
        """Authenticate. For a password alone, the answer may be a receipt in place of a token."""
        body = {"auth": {"identity": {"methods": list(methods), **methods}, **more}}
        answer = self._ask("POST", "tokens", "", body)
        if answer.status in REFUSALS and not (
            [*methods] == ["password"] and "receipt" in answer.json()
        ):
            if "password" not in methods:
                raise NotLoggedIn("the token is wrong, has expired or was revoked")
            raise NotLoggedIn(
                WRONG.replace(" or the password", ", the password or the code")
                if "totp" in methods
                else WRONG
            )
        return answer

    def _ask(self, method: str, path: str, token: str, body: object = None) -> Answer:
        url, headers = self._url, {"Content-Type": "application/json"}
        headers |= dict.fromkeys(("X-Auth-Token", TOKEN_HEADER), token) if token else {}
        http = Http([f"{url.scheme}://{url.netloc}"], headers, self._ca, SECONDS, TOKEN_HEADER)
        path = f"{url.path}/v3/auth/{path}"
        return http.request(method, path, params={"nocatalog": 1}, body=body, accept=REFUSALS)


def _user(answer: Answer) -> User | None:
    token = answer.json().get("token", {})
    names = {each["name"] for each in token.get("roles", ())}
    if "project" not in token or (role := roles.highest(names)) is None:
        return None
    domain, project = token["user"]["domain"], token["project"]
    return User(
        f"{domain['name']}/" * (domain["id"] != accounts.DEFAULT) + token["user"]["name"],
        role,
        project["id"],
        answer.header,
        token["user"]["id"],
        project["domain"]["id"],
        Role.AUDITOR in names and role is not Role.ADMIN,
        token.get("application_credential", {}).get("id", ""),
    )


def _session(answer: Answer) -> Session:
    if (user := _user(answer)) is None:
        raise NotLoggedIn("you have none of the console's roles", cure="Use Horizon.")
    ends, begins = (
        datetime.fromisoformat(answer.json()["token"][at]) for at in ("expires_at", "issued_at")
    )
    return Session.new(user, min(USED * (ends - begins).total_seconds(), SESSION_SECONDS))
