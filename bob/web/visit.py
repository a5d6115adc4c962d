"""A request with a valid session and role. Routes reach the cluster's data only through it."""

from __future__ import annotations

import hmac
import time
from collections.abc import Callable, Hashable
from dataclasses import replace
from typing import Annotated, TypeVar

from fastapi import Depends, Request
from fastapi.security import APIKeyCookie, HTTPAuthorizationCredentials, HTTPBearer

from bob.actions.users import Forbidden, Role
from bob.census.vms import Vm
from bob.errors import Temporary
from bob.web.sessions import Session
from bob.web.source import LOADING, SLOW_SECONDS, Gap, Source
from bob.web.state import State

T = TypeVar("T")
API, COOKIE, CSRF = "/api/v1", "__Host-bob", "X-CSRF-Token"
PAGE_SECONDS = 0.4  # slower data is filled in by a live update
UNAVAILABLE = "the service is unavailable"
Cookie = Annotated[str | None, Depends(APIKeyCookie(name=COOKIE, auto_error=False))]
Bearer = Annotated[HTTPAuthorizationCredentials | None, Depends(HTTPBearer(auto_error=False))]


class Visit:
    """An authenticated request. `gaps` collects the missing or stale sources that it has read."""

    def __init__(self, state: State, session: Session, patience: float) -> None:
        self.state, self.session, self.user = state, session, session.user
        self.gaps: list[Gap] = []
        self._patience, self._end = patience, time.monotonic() + patience

    def read(self, source: Source[T]) -> T | None:
        """Return the source's last value and record any gap. Only admins see its reason."""
        value = source.get(self._patience if time.monotonic() < self._end else 0)
        if (gap := source.gap()) and all(each.what != gap.what for each in self.gaps):
            told = self.user.admin or gap.reason == LOADING
            self.gaps.append(gap if told else replace(gap, reason=UNAVAILABLE))
        return value

    def need(self, source: Source[T]) -> T:
        """Read a source like `read`, but raise `Temporary` if it has never had a value."""
        if (value := self.read(source)) is None:
            raise Temporary("this data is not available yet")
        return value

    def source(
        self,
        what: str,
        key: Hashable,
        read: Callable[[], T],
        seconds: float,
        *,
        after_tasks: bool = True,
    ) -> Source[T]:
        """Return a shared per-VM or per-project source.

        With `after_tasks`, it is also refreshed whenever an operation finishes.
        """
        new = Source(what, read, seconds, self.state.on("finished") if after_tasks else lambda: 0)
        return self.state.keyed((what, key), "" if self.user.admin else self.user.project, new)

    def vm(self, ident: str) -> Vm:
        """Look up a VM. Raises `NotFound` if it is missing or belongs to another project."""
        return self.user.vm(self.need(self.state.vms), ident)


def allowing(*roles: Role) -> Callable[..., Visit]:
    """Return a FastAPI dependency that checks the session, the CSRF token and the role."""

    def admit(request: Request, cookie: Cookie, bearer: Bearer) -> Visit:
        shared = request.app.state
        session: Session = shared.logins.check(bearer.credentials if bearer else cookie or "")
        patience = SLOW_SECONDS if request.url.path.startswith(API) else PAGE_SECONDS
        request.state.visit = visit = Visit(shared.sources, session, patience)
        if request.method != "GET" and not bearer:
            sent = request.headers.get(CSRF, "").encode()
            if not hmac.compare_digest(sent, session.csrf.encode()):
                raise Forbidden(f"{CSRF} is missing or wrong", cure="Reload the page.")
        if session.user.role not in roles:
            raise Forbidden(f"this is not open to the role {session.user.role}")
        return visit

    return admit


AsAdmin = Annotated[Visit, Depends(allowing(Role.ADMIN))]
AsMember = Annotated[Visit, Depends(allowing(Role.ADMIN, Role.MEMBER))]
AsWall = Annotated[Visit, Depends(allowing(Role.ADMIN, Role.WALL))]
AsAnyone = Annotated[Visit, Depends(allowing(*Role))]
