"""Errors as JSON for the API, and as pages."""

from __future__ import annotations

import asyncio
from dataclasses import asdict, dataclass
from http import HTTPStatus
from math import ceil
from urllib.parse import urlencode

from fastapi import Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.responses import JSONResponse, RedirectResponse
from starlette.exceptions import HTTPException
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from bob import errors, logs
from bob.actions.users import Forbidden, NotFound
from bob.clients.http import Refused
from bob.web import qr
from bob.web.keystone import NeedsFactor
from bob.web.limits import TooMany
from bob.web.rendering import render
from bob.web.sessions import NotLoggedIn
from bob.web.visit import API, UNAVAILABLE

STATUSES = (
    (NotLoggedIn, HTTPStatus.UNAUTHORIZED),
    (Forbidden, HTTPStatus.FORBIDDEN),
    (NotFound, HTTPStatus.NOT_FOUND),
    (errors.UsageError, HTTPStatus.BAD_REQUEST),
    (TooMany, HTTPStatus.TOO_MANY_REQUESTS),
    (errors.Temporary, HTTPStatus.SERVICE_UNAVAILABLE),
    (Refused, HTTPStatus.BAD_GATEWAY),
    (errors.BobError, HTTPStatus.CONFLICT),
)
HANDLED = (errors.BobError, RequestValidationError, HTTPException, Exception)


@dataclass(frozen=True)
class Problem:
    """What is wrong, and what to do."""

    error: str
    cure: str = ""


class Stopping:
    """ASGI middleware that answers 503, not 500, to a request that a shutdown cancels."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        started = False

        async def noting(message: Message) -> None:
            nonlocal started
            started = True
            await send(message)

        try:
            await self._app(scope, receive, noting)
        except asyncio.CancelledError:
            if started:
                raise
            cure = "Check whether the request took effect, and try again."
            problem = asdict(Problem("the console is restarting", cure))
            await JSONResponse(problem, HTTPStatus.SERVICE_UNAVAILABLE)(scope, receive, send)


def respond(request: Request, error: Exception) -> Response:
    """Turn an exception into a JSON error, an error page or a redirect to the login page.

    Members get no details of server errors, which may name internal addresses.
    """
    (status, problem), visit = _problem(error), getattr(request.state, "visit", None)
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR and visit and not visit.user.reads_all:
        problem = Problem(UNAVAILABLE, "Try again later.")
    if request.url.path.startswith(API):
        wait = {"Retry-After": str(ceil(error.delay))} if isinstance(error, TooMany) else {}
        return JSONResponse(asdict(problem) | _second_factor(request, error), status, wait)
    if status != HTTPStatus.UNAUTHORIZED:
        return render(request, "problem", problem, status)
    if "HX-Request" in request.headers:
        return Response(status_code=status, headers={"HX-Refresh": "true"})
    return RedirectResponse(f"/login?{urlencode({'next': request.url.path})}", HTTPStatus.SEE_OTHER)


def _second_factor(request: Request, error: Exception) -> dict[str, object]:
    if not isinstance(error, NeedsFactor):
        return {}
    cluster = request.app.state.sources.site.context.cluster
    code = qr.drawing(error.secret, error.user, cluster) if error.secret else {}
    return {"totp": {"secret": error.secret, **code}}


def _problem(error: Exception) -> tuple[int, Problem]:
    if isinstance(error, errors.BobError):
        status = next(status for kind, status in STATUSES if isinstance(error, kind))
        return status, Problem(
            *(e.encode(errors="replace").decode() for e in (error.message, error.cure))
        )
    if isinstance(error, RequestValidationError):  # without the value, which may be a password
        first = error.errors()[0]
        return HTTPStatus.BAD_REQUEST, Problem(f"{first['loc'][:2][-1]!a}: {first['msg']}")
    if isinstance(error, HTTPException):
        return error.status_code, Problem(error.detail)
    logs.get().error("BUG", error=type(error).__name__)
    return HTTPStatus.INTERNAL_SERVER_ERROR, Problem("internal error", "See: journalctl -u bob-web")
