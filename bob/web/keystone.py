"""Logins through Keystone. The role admin in any project is admin of the whole cloud."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bob.actions.users import Role, User
from bob.clients.http import Answer, Http
from bob.clients.openstack.session import TOKEN_HEADER
from bob.web.sessions import SESSION_SECONDS, NotLoggedIn, Session

SECONDS = 30.0
USED = 0.9  # share of the token's lifetime that a session uses; the rest lets a late task finish
REFUSALS = (
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.UNAUTHORIZED,
    HTTPStatus.FORBIDDEN,
    HTTPStatus.NOT_FOUND,
)


class Keystone:
    """A client of Keystone's authentication API. Calls raise `Unreachable` while it is down."""

    def __init__(self, auth_url: str, ca: Path | None) -> None:
        self._url, self._ca = urlsplit(auth_url.rstrip("/").removesuffix("/v3")), ca

    def log_in(self, name: str, password: str, project: str) -> Session:
        """Log in to `project`, or else the user's default or first one. Raises `NotLoggedIn`."""
        user = {"name": name, "password": password, "domain": {"id": "default"}}
        answer = self._token({"methods": ["password"], "password": {"user": user}})
        if project or "project" not in answer.json()["token"]:
            known = self._ask("GET", "projects", answer.header).json().get("projects", ())
            wanted = [e["id"] for e in known if project.lower() in ("", e["name"].lower(), e["id"])]
            if not wanted:
                raise NotLoggedIn(f"you are not a member of {project or 'any project'}")
            identity = {"methods": ["token"], "token": {"id": answer.header}}
            answer = self._token(identity, scope={"project": {"id": wanted[0]}})
        token = answer.json()["token"]
        if (role := _role(token)) is None:
            raise NotLoggedIn("the console needs the role member or admin", cure="Use Horizon.")
        ends, begins = (datetime.fromisoformat(token[at]) for at in ("expires_at", "issued_at"))
        seconds = min(USED * (ends - begins).total_seconds(), SESSION_SECONDS)
        found = User(token["user"]["name"], role, token["project"]["id"], answer.header)
        return Session.new(found, seconds)

    def confirms(self, user: User) -> bool:
        """Whether the user's token is still valid and has the same role.

        False once the user is deleted, loses the role or changes the password.
        """
        answer = self._ask("GET", "tokens", user.token)
        return answer.status not in REFUSALS and _role(answer.json()["token"]) is user.role

    def _token(self, identity: Mapping[str, Any], **more: Any) -> Answer:
        answer = self._ask("POST", "tokens", "", {"auth": {"identity": identity, **more}})
        if answer.status in REFUSALS:
            raise NotLoggedIn("the user name or the password is wrong")
        return answer

    def _ask(self, method: str, path: str, token: str, body: object = None) -> Answer:
        url, headers = self._url, {"Content-Type": "application/json"}
        headers |= dict.fromkeys(("X-Auth-Token", TOKEN_HEADER), token) if token else {}
        http = Http([f"{url.scheme}://{url.netloc}"], headers, self._ca, SECONDS, TOKEN_HEADER)
        path = f"{url.path}/v3/auth/{path}"
        return http.request(method, path, params={"nocatalog": 1}, body=body, accept=REFUSALS)


def _role(token: Mapping[str, Any]) -> Role | None:
    names = {each["name"] for each in token.get("roles", ())}
    return next((role for role in (Role.ADMIN, Role.MEMBER) if role in names), None)
