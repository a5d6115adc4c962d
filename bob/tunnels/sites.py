"""The operator's access to a manager's page of sites. All raise `BobError`."""

from __future__ import annotations

import json
import time
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPException
from typing import Any
from urllib.parse import urlencode

from bob.errors import Temporary, UsageError
from bob.tunnels.manager import End, telling
from tunnel import clusters
from tunnel.sites import logins, server


def set_token(end: End, name: str, token: str | None) -> None:
    """Store the token with which the manager reads a cluster. None removes it."""
    with telling(), end.changing() as known:
        clusters.set_token(known, end.settings(), name, token)


def link(end: End) -> str:
    """Return a login link."""
    return f"{_require(end).public(clusters.SITES)}/#{_code(end, logins.LINK)}"


def read(end: End, words: str) -> dict[str, Any]:
    """Return what the page shows."""
    host, cookie = _require(end).sites_host, f"{server.COOKIE}={_code(end, logins.SESSION)}"
    try:
        with closing(end.page()) as connection:
            path = f"{server.API}?{urlencode({'q': words})}"
            connection.request("GET", path, headers={"Host": host, "Cookie": cookie})
            response = connection.getresponse()
            body = response.read()
    except (OSError, HTTPException) as error:
        raise Temporary(f"cannot reach {host}: {error}", cure=f"See: {end.log}") from None
    if response.status == HTTPStatus.BAD_REQUEST:
        raise UsageError(body.decode())
    if response.status != HTTPStatus.OK:
        raise Temporary(f"{host} returned the status {response.status}", cure=f"See: {end.log}")
    return dict(json.loads(body))


def _require(end: End) -> clusters.Settings:
    with telling():
        if not any(each.token for each in end.clusters().values()):
            cure = "On a cluster's workstation, run: bob tunnel share"
            raise UsageError("no cluster shares its state with this manager", cure=cure)
        return end.settings()


def _code(end: End, purpose: str) -> str:
    with telling():
        return logins.issue(end.private_key(), purpose, time.time())
