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
from bob.identity.roles import MANAGERS, MEMBERS, OPERATORS, PEOPLE
from bob.web.sessions import Session
from bob.web.source import LOADING, READS, SLOW_SECONDS, Gap, Source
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
        self.read_only = False  # the page is about a project in which the user is only an auditor
        self._patience, self._end = patience, time.monotonic() + patience

    @property
    def seconds_left(self) -> int:
        """How long the session lasts without a renewal."""
        return int(self.session.expires - time.time())

    @property
    def project_name(self) -> str:
        """The name of the session's project, or "" while it is unknown."""
        found = (self.state.projects.get(PAGE_SECONDS) or {}).get(self.user.project)
        return found.name if found else ""

    def read(self, source: Source[T]) -> T | None:
        """Return the source's last value and record any gap. Members do not see its reason."""
        value = source.get(self._patience if time.monotonic() < self._end else 0)
        if (gap := source.gap()) and all(each.what != gap.what for each in self.gaps):
            told = self.user.reads_all or gap.reason == LOADING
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

        With `after_tasks`, it is also refreshed whenever an action or an operation finishes.
        """
        new = Source(what, read, seconds, self.state.on("acted") if after_tasks else None)
        return self.state.keyed((what, key), "" if self.user.admin else self.user.project, new)

    def vm(self, ident: str) -> Vm:
        """Look up a VM. Raises `NotFound` if it is missing or belongs to another project."""
        return self.user.vm(self.need(self.state.vms), ident)


def address_of(request: Request) -> str:
    """Return the client's IP address."""
    return request.client.host if request.client else ""


def allowing(*roles: Role) -> Callable[..., Visit]:
    """Return a FastAPI dependency that checks the session, the CSRF token and the role."""

    def admit(request: Request, cookie: Cookie, bearer: Bearer) -> Visit:
        shared = request.app.state
        if bearer:
            session = shared.logins.by_bearer(bearer.credentials, address_of(request))
        else:
            session = shared.logins.check(cookie or "", is_cookie=True)
        patience = SLOW_SECONDS if request.url.path.startswith(API) else PAGE_SECONDS
        request.state.visit = visit = Visit(shared.sources, session, patience)
        if request.method != "GET" and not bearer:
            sent = request.headers.get(CSRF, "").encode()
            if not hmac.compare_digest(sent, session.csrf.encode()):
                raise Forbidden(f"{CSRF} is missing or wrong", cure="Reload the page.")
        if (user := visit.user).role is Role.DEPARTMENT_ADMIN and not user.credential:
            known = (shared.sources.projects.get(SLOW_SECONDS) or {}).values()
            own = frozenset(each.id for each in known if each.department_id == user.department)
            visit.user = replace(user, projects=own)
        if (reads := READS.get()) is not None:
            request.state.admitted = reads.copy()
            reads.clear()
        if not user.has(roles):
            raise Forbidden(f"this is not open to the role {session.user.role}")
        return visit

    return admit


AsAuditor = Annotated[Visit, Depends(allowing(Role.ADMIN, Role.AUDITOR))]
AsManager = Annotated[Visit, Depends(allowing(*MANAGERS, Role.AUDITOR))]
AsMember = Annotated[Visit, Depends(allowing(*MEMBERS))]
AsOperator = Annotated[Visit, Depends(allowing(*OPERATORS))]
AsPerson = Annotated[Visit, Depends(allowing(*PEOPLE))]
AsWall = Annotated[Visit, Depends(allowing(Role.ADMIN, Role.AUDITOR, Role.WALL))]
AsAnyone = Annotated[Visit, Depends(allowing(*Role))]
