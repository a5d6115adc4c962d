"""A client of the web console's API, for what members cannot do through OpenStack's."""

from __future__ import annotations

from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

import requests

from bob.errors import Permanent, Temporary, UsageError

SECONDS = 90.0


class Web:
    """A session at `url`. `login` is the body of a login, or an API `token`."""

    def __init__(self, url: str, ca: str, login: Mapping[str, str]) -> None:
        self._url, self._ca, self._login = url, ca, login
        self._token = login.get("token", "")

    def ask(self, path: str, body: object = None, **query: str) -> Any:
        """Send a GET, or a POST with a body, logging in if need be. Raises `BobError`."""
        answer = self._send(path, body, query) if self._token else None
        if answer is None or (
            answer.status_code == HTTPStatus.UNAUTHORIZED and "token" not in self._login
        ):
            _checked(session := self._send("/session", self._login, {}))
            (self._token,) = (str(each.value).strip('"') for each in session.cookies)
            answer = self._send(path, body, query)
        return _checked(answer)

    def _send(self, path: str, body: object, query: Mapping[str, str]) -> requests.Response:
        try:
            return requests.request(
                "GET" if body is None else "POST",
                f"{self._url}/api/v1{path}",
                params=query,
                json=body,
                headers={"Authorization": f"Bearer {self._token}"} if self._token else {},
                verify=self._ca or True,
                timeout=SECONDS,
            )
        except requests.RequestException as error:
            what = f"the console at {self._url} does not answer ({type(error).__name__})"
            raise Temporary(what, cure="A change may still have taken effect.") from None


def _checked(answer: requests.Response) -> Any:
    try:
        said = answer.json()
    except ValueError:
        raise Temporary(f"the console answers with the status {answer.status_code}") from None
    if answer.ok:
        return said
    if answer.status_code >= HTTPStatus.TOO_MANY_REQUESTS:
        raise Temporary(said["error"], cure=said["cure"])
    raise (Permanent if answer.status_code == HTTPStatus.CONFLICT else UsageError)(
        said["error"], cure=said["cure"]
    )
