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
from bob.identity.totp import SECRET
from bob.web.keystone import Factor
from bob.web.rendering import render
from bob.web.sessions import Session
from bob.web.visit import API, COOKIE, AsAnyone, AsPerson, address_of

HOMES = {Role.ADMIN: "/overview", Role.AUDITOR: "/overview", Role.WALL: "/wall"}


class Login(BaseModel):
    """Either the `code` of a login link, or a Keystone user."""

    code: str = Field("", max_length=4096)
    user: Text = ""
    password: SecretStr = Field(SecretStr(""), max_length=4096)
    project: Text = ""
    totp: str = Field("", max_length=16, description="The code, if a refusal has the field totp.")
    totp_secret: str = Field("", pattern=f"^$|{SECRET}", description="To enroll: its secret.")


class Renewal(BaseModel):
    """The id of the project to switch to, if any."""

    project: Text = ""


@dataclass(frozen=True)
class LoggedIn:
    """A new session. With the cookie, send `csrf` as X-CSRF-Token with all methods but GET."""

    user: str
    role: Role
    expires: float
    csrf: str


def log_in(request: Request, response: Response, given: Login) -> LoggedIn:
    """Sets the session cookie. Outside a browser, its value also works as a bearer token."""
    logins, address = request.app.state.logins, address_of(request)
    if given.code:
        session = logins.by_link(given.code, address)
    else:
        password = given.password.get_secret_value()
        session = logins.by_password(
            given.user, password, given.project, address, Factor(given.totp, given.totp_secret)
        )
    return _with_cookie(request, response, session)


def renew(request: Request, response: Response, visit: AsPerson, given: Renewal) -> LoggedIn:
    """Extends the session, or switches it to another of the user's projects."""
    session = request.app.state.logins.renew(visit.session, given.project)
    return _with_cookie(request, response, session)


def _with_cookie(request: Request, response: Response, session: Session) -> LoggedIn:
    seal = request.app.state.logins.seal
    value = seal.cookie(session) if "Sec-Fetch-Site" in request.headers else seal.token(session)
    seconds = int(session.expires - time.time())
    response.set_cookie(COOKIE, value, seconds, secure=True, httponly=True)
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
    return RedirectResponse(HOMES.get(visit.user.role, "/vms"), HTTPStatus.SEE_OTHER)


def register(app: FastAPI) -> None:
    """Add the login, logout and home routes to the app."""
    app.post(f"{API}/session", tags=["session"])(log_in)
    app.put(f"{API}/session", tags=["session"])(renew)
    app.delete(f"{API}/session", tags=["session"])(log_out)
    app.get("/login", include_in_schema=False)(login_page)
    app.get("/", include_in_schema=False)(home)
