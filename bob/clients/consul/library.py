"""py-consul's endpoint classes on top of Bob's HTTP transport.

The library supplies paths, parameters and response parsing. The transport supplies failover,
timeouts, TLS, the token on every request, and errors that say whether a write may have been
applied.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from functools import cached_property
from http import HTTPStatus
from importlib import import_module
from importlib.util import find_spec, module_from_spec
from typing import Any
from urllib.parse import quote

from bob.clients.http import Http
from bob.errors import Permanent

JITTER = 1 / 16  # Consul extends a blocking read by up to this fraction of `wait` (API docs)
# Statuses other than 200 that are not errors, by path prefix.
ANSWERS = {
    "/v1/kv/": HTTPStatus.NOT_FOUND,  # no such key; the response still has an index
    "/v1/txn": HTTPStatus.CONFLICT,  # nothing was changed, and the body says why
}


def _without_transport() -> Any:
    """Import py-consul's endpoints without its `__init__`, which imports `requests`.

    This saves each small daemon 9 MB (measured on Python 3.11).
    """
    if "consul" not in sys.modules:
        spec = find_spec("consul")
        if spec is None:
            raise Permanent(
                "the library py-consul is not installed",
                cure="Reinstall Bob with its dependencies; in its repository: make check",
            )
        package: Any = module_from_spec(spec)
        sys.modules["consul"] = package
        package.Check = import_module("consul.check").Check
    return import_module("consul.base")


library = _without_transport()
Consul: Any = library.Consul
ConsulException: Any = import_module("consul.exceptions").ConsulException


class Transport:
    """A replacement for py-consul's `HTTPClient`. Ignores its headers; `Http` sets them."""

    def __init__(self, http: Http, *, stale: bool, patience: float) -> None:
        self._http = http
        self._stale = stale
        self._patience = patience

    def get(
        self, callback: Callable[[Any], Any], path: str, params: Any = None, **_: object
    ) -> Any:
        """Send a GET request. A blocking read extends the timeout by its `wait`."""
        return self._request("GET", callback, path, params)

    def put(
        self,
        callback: Callable[[Any], Any],
        path: str,
        params: Any = None,
        data: str | bytes = b"",
        **_: object,
    ) -> Any:
        return self._request("PUT", callback, path, params, data)

    def post(
        self,
        callback: Callable[[Any], Any],
        path: str,
        params: Any = None,
        data: str | bytes = b"",
        **_: object,
    ) -> Any:
        return self._request("POST", callback, path, params, data)

    def delete(
        self,
        callback: Callable[[Any], Any],
        path: str,
        params: Any = None,
        data: str | bytes = b"",
        **_: object,
    ) -> Any:
        return self._request("DELETE", callback, path, params, data)

    def _request(
        self,
        method: str,
        callback: Callable[[Any], Any],
        path: str,
        params: Sequence[tuple[str, str | int]] | None,
        data: str | bytes | None = None,
    ) -> Any:
        sent = dict(params or ()) | ({"stale": ""} if self._stale else {})
        if self._http.patience and method == "GET" and path.startswith("/v1/kv/"):
            # A command acts on a single read, so it waits until a new leader has replayed its log.
            sent |= {} if "stale" in sent else {"consistent": ""}
        patience = self._patience
        if "index" in sent:
            patience += float(str(sent["wait"]).removesuffix("ms")) / 1000 * (1 + JITTER)
        answer = self._http.request(
            method,
            quote(path, safe="/:,"),
            params=sent,
            body=data.encode() if isinstance(data, str) else data,
            accept={status for start, status in ANSWERS.items() if path.startswith(start)},
            wait=patience,
        )
        # On a 409, py-consul would raise and discard the transaction's errors.
        status = 200 if answer.status == HTTPStatus.CONFLICT else answer.status
        headers = {"X-Consul-Index": str(answer.index)}
        try:
            return callback(library.Response(status, headers, answer.body))
        except ConsulException as error:
            raise Permanent(
                f"{answer.where}: this is not a Consul response: {answer.body[:80]!r}",
                cure="Check that the address and port are those of the agent.",
            ) from error


class Endpoints(Consul):  # type: ignore[misc]  # the library has no types
    """All py-consul endpoints, ignoring Consul's environment variables."""

    def __init__(self, http: Http, *, stale: bool = False, patience: float = 0.0) -> None:
        self._transport = Transport(http, stale=stale, patience=patience)
        super().__init__(host="", port=0, scheme="", verify=True)
        self.token = None
        self._http = http

    @cached_property
    def any_server(self) -> Endpoints:
        """The same endpoints with stale reads, which also work without a leader."""
        return Endpoints(self._http, stale=True)

    def http_connect(self, *_: object, **__: object) -> Transport:
        """Return the transport shared by all endpoints."""
        return self._transport


def endpoints(http: Http) -> Any:
    """Return the py-consul endpoints for `http`, creating them on first use.

    Use their `any_server` attribute for stale reads, which also work without a leader.
    """
    if http.library is None:
        http.library = Endpoints(http)
    return http.library


class Calls:
    """Base class for a group of Consul endpoints."""

    def __init__(self, http: Http) -> None:
        self._http = http

    @property
    def _consul(self) -> Any:
        return endpoints(self._http)

    def _reads(self, stale: bool) -> Any:
        return self._consul.any_server if stale else self._consul
