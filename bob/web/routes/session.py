"""Logging in and out. Only these routes, and static files, need no session."""

from __future__ import annotations

import time
from dataclasses import dataclass
from http import HTTPStatus

from fastapi import FastAPI, Request, Response
from fastapi.responses import RedirectResponse
from pydantic import BaseModel, Field, SecretStr

from bob.actions.model import Text
from bob.actions.users import Role
from bob.web.rendering import render
from bob.web.visit import API, COOKIE, AsAnyone

HOMES = {Role.ADMIN: "/overview", Role.MEMBER: "/vms", Role.WALL: "/wall"}


class Login(BaseModel):
    """Either the `code` of a login link, or a Keystone user."""

    code: str = Field("", max_length=4096)
    user: Text = ""
    password: SecretStr = Field(SecretStr(""), max_length=4096)
    project: Text = ""


@dataclass(frozen=True)
class LoggedIn:
    """A new session. With the cookie, send `csrf` as X-CSRF-Token in every POST and DELETE."""

    user: str
    role: Role
    expires: float
    csrf: str


def log_in(request: Request, response: Response, given: Login) -> LoggedIn:
    """Sets the session cookie. Its value also works as a bearer token."""
    logins, address = request.app.state.logins, request.client.host if request.client else ""
    if given.code:
        session = logins.by_link(given.code, address)
    else:
        password = given.password.get_secret_value()
        session = logins.by_password(given.user, password, given.project, address)
    seconds = int(session.expires - time.time())
    response.set_cookie(COOKIE, logins.seal.token(session), seconds, secure=True, httponly=True)
    return LoggedIn(session.user.name, session.user.role, session.expires, session.csrf)


def log_out(request: Request, response: Response, visit: AsAnyone) -> None:
    """Ends the session on all servers."""
    request.app.state.logins.end(visit.session)
    response.delete_cookie(COOKIE, secure=True, httponly=True)


def login_page(request: Request) -> Response:
    """Render the login page. A link's code is in the URL fragment, so it is never logged."""
    return render(request, "login", None)


def home(visit: AsAnyone) -> Response:
    """Redirect to the start page of the user's role."""
    return RedirectResponse(HOMES[visit.user.role], HTTPStatus.SEE_OTHER)


def register(app: FastAPI) -> None:
    """Add the login, logout and home routes to the app."""
    app.post(f"{API}/session", tags=["session"])(log_in)
    app.delete(f"{API}/session", tags=["session"])(log_out)
    app.get("/login", include_in_schema=False)(login_page)
    app.get("/", include_in_schema=False)(home)
