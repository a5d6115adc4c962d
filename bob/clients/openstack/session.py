"""Keystone logins, and requests with a token that is renewed before it expires."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import datetime
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from bob.clients.connection import Stream
from bob.clients.http import Answer, Http, Refused
from bob.errors import Permanent
from bob.machine import memory_files
from bob.waiting import Deadline

TOKEN_HEADER = "X-Subject-Token"  # noqa: S105 (its name, not a token)
LOCKOUT_SECONDS = 300.0  # Keystone may lock an account after repeated failed logins
SLOW_SECONDS = 60.0  # after a power cut all APIs start at once, and retries only add load
USED = 0.8  # fraction of a token's lifetime; the rest is a margin for calls in flight
ID = re.compile(r"default|[0-9a-f]{32}")  # anything else is the name of a domain


@dataclass(frozen=True)
class Login:
    """The credentials of a user with the `admin` role, and the choice of endpoint.

    Domains are given by id or name. `ca` has the CA certificates as text; "" uses the system's.
    """

    auth_url: str
    username: str
    password: str = field(repr=False)
    project: str
    user_domain: str = "default"
    project_domain: str = "default"
    region: str = "RegionOne"
    interface: str = "internal"
    ca: str = ""


@dataclass(frozen=True, slots=True)
class Pass:
    """A token, a service's endpoint, and the time to renew the token."""

    token: str = field(repr=False)
    endpoint: str
    until: float


@dataclass(slots=True)
class SharedToken:
    """A token shared by the clients of several services, with Keystone's token document."""

    id: str = field(default="", repr=False)
    document: dict[str, Any] = field(default_factory=dict)
    until: float = float("-inf")


class ServiceClient:
    """An authenticated client of one OpenStack service. Not thread-safe.

    `timeout` (seconds) limits a call, but each may take twice as long as the previous one, up to a
    minute. `now` is a monotonic clock. `kind` is the service's type in Keystone's catalog. Clients
    with the same `shared` token log in only once.
    """

    def __init__(
        self,
        login: Login,
        timeout: float,
        now: Callable[[], float] = time.monotonic,
        kind: str = "compute",
        shared: SharedToken | None = None,
    ) -> None:
        self._shared = shared or SharedToken()
        self._login = login
        self._kind = kind
        self._timeout = timeout
        self._patience = timeout
        self._now = now
        self._pass: Pass | None = None
        self._refusal: Refused | None = None
        self._refused = float("-inf")
        self._authority: Path | None = None
        if login.ca:  # a memfd cannot be deleted, and disappears with the process
            self._memory = os.fdopen(memory_files.create("authority"), "w")
            self._memory.write(login.ca)
            self._memory.flush()
            self._authority = Path(f"/proc/self/fd/{self._memory.fileno()}")

    def ask(
        self,
        method: str,
        path: str,
        version: str = "",
        body: object = None,
        params: Mapping[str, str | int] | None = None,
        accept: Collection[int] = (),
    ) -> Answer:
        """Send a request to the service, using the given API microversion.

        Raises like `bob.clients.http.Http.request`, or `Permanent` if the service is not in
        Keystone's catalog.
        """

        def send(entry: Pass, deadline: Deadline) -> Answer:
            headers = {"X-Auth-Token": entry.token}
            if isinstance(body, bytes | Stream):
                headers["Content-Type"] = "application/octet-stream"
            if path.endswith("/payload"):  # of a secret in Barbican
                headers["Accept"] = "application/octet-stream"
            if version and self._kind == "baremetal":
                headers["X-OpenStack-Ironic-API-Version"] = version
            elif version:
                name = self._kind.removesuffix("v3")  # Cinder calls itself `volume` here
                headers["OpenStack-API-Version"] = f"{name} {version}"
            url = urlsplit(entry.endpoint + path)
            http = self._http(url.scheme, url.netloc, headers, deadline)
            return http.request(method, url.path, params=params, body=body, accept=accept)

        with self._limited() as deadline:
            try:
                return send(self._enter(deadline), deadline)
            except Refused as error:
                if (
                    error.status != HTTPStatus.UNAUTHORIZED
                    or self._pass is None
                    or isinstance(body, Stream)
                ):
                    raise
            self._pass = None  # revoked, or Keystone's keys have changed
            self._shared.until = float("-inf")
            return send(self._enter(deadline), deadline)

    def renew(self, within: float) -> None:
        """Log in, unless the token lasts for that many more seconds. A failure keeps the token."""
        if self._pass is None or self._now() + within >= self._pass.until:
            with self._limited() as deadline:
                self._pass = self._log_in(deadline)

    @contextmanager
    def _limited(self) -> Iterator[Deadline]:
        deadline = Deadline(self._patience)
        try:
            yield deadline
        finally:
            took = deadline.seconds - deadline.left()
            self._patience = max(self._timeout, min(2 * took, SLOW_SECONDS))

    def _enter(self, deadline: Deadline) -> Pass:
        if self._pass is None or self._now() >= self._pass.until:
            self._pass = None
            if self._now() < self._shared.until:
                with suppress(Permanent):  # the service may be newer than that token's catalog
                    self._pass = self._shared_pass()
            self._pass = self._pass or self._log_in(deadline)
        return self._pass

    def _shared_pass(self) -> Pass:
        token = self._shared
        endpoint = _endpoint(token.document.get("catalog", []), self._login, self._kind)
        return Pass(token.id, endpoint, token.until)

    def _log_in(self, deadline: Deadline) -> Pass:
        login, began = self._login, self._now()
        if self._refusal and began - self._refused < LOCKOUT_SECONDS:
            raise self._refusal
        user = {
            "name": login.username,
            "password": login.password,
            "domain": _domain(login.user_domain),
        }
        scope = {"project": {"name": login.project, "domain": _domain(login.project_domain)}}
        identity = {"methods": ["password"], "password": {"user": user}}
        base = login.auth_url.rstrip("/").removesuffix("/v3")  # other clients accept both forms
        url = urlsplit(f"{base}/v3/auth/tokens")
        http = self._http(url.scheme, url.netloc, {}, deadline)
        try:
            answer = http.request(
                "POST", url.path, body={"auth": {"identity": identity, "scope": scope}}
            )
        except Refused as error:
            refusal = Refused(
                f"Keystone rejected the user {login.username}: {error}",
                status=error.status,
                cure="Store working credentials: bob ha nova",
            )
            if error.status == HTTPStatus.UNAUTHORIZED:
                self._refusal, self._refused = refusal, began
            raise refusal from error
        token = answer.json()["token"]
        ends, begins = (datetime.fromisoformat(token[at]) for at in ("expires_at", "issued_at"))
        self._shared.id, self._shared.document = answer.header, token
        self._shared.until = began + USED * (ends - begins).total_seconds()
        return self._shared_pass()

    def _http(self, scheme: str, host: str, headers: Mapping[str, str], deadline: Deadline) -> Http:
        headers = {"Content-Type": "application/json", **headers}
        return Http([f"{scheme}://{host}"], headers, self._authority, deadline.left(), TOKEN_HEADER)


def _domain(text: str) -> dict[str, str]:
    return {"id" if ID.fullmatch(text) else "name": text}


def _endpoint(catalog: list[dict[str, Any]], login: Login, kind: str) -> str:
    for service in catalog:
        for endpoint in service["endpoints"] if service["type"] == kind else ():
            if (endpoint["interface"], endpoint["region"]) == (login.interface, login.region):
                url: str = endpoint["url"]
                return url.rstrip("/")
    raise Permanent(
        f"Keystone lists no {login.interface} endpoint for the service {kind} in {login.region}",
        cure=f"Compare with: openstack endpoint list --service {kind}",
    )
