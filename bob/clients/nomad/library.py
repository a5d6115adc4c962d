"""python-nomad's endpoint classes over our own transport, and the calls about tokens.

The library knows Nomad's calls. Connections are ours: fail-over, deadlines, certificates, the token
on every request, and errors that tell whether a change may have been carried out.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any
from urllib.parse import quote, urlsplit

from bob.clients.http import Answer, Http, Refused
from bob.errors import Permanent

ADDRESS = "http://agent"  # the library wants one; ours has the real ones
BOOTSTRAPPED = "ACL bootstrap already done"
TOKEN_UNKNOWN = frozenset({HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND})


class Calls:
    """A group of Nomad's calls. The library behind it is loaded with the first of them."""

    def __init__(self, http: Http) -> None:
        self._http = http

    @property
    def _nomad(self) -> Any:
        """python-nomad's endpoints; nothing of what the environment says about Nomad counts."""
        if self._http.library is None:
            import nomad

            self._http.library = nomad.Nomad(
                address=ADDRESS, namespace="default", session=Session(self._http)
            )
        return self._http.library


class Reply:
    """An answer as the library reads it. One that is no success has been raised already."""

    ok = True

    def __init__(self, answer: Answer) -> None:
        self.json = answer.json
        self.status_code = answer.status
        self._body = answer.body

    @property
    def text(self) -> str:
        """The body as text; a log may begin in the middle of a character."""
        return self._body.decode(errors="replace")


class Session:
    """What python-nomad sends its requests with, instead of a session of `requests`."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def get(self, url: str, params: Mapping[str, Any], **_: object) -> Reply:
        """Read."""
        return self._request("GET", url, params)

    def post(self, url: str, params: Mapping[str, Any], json: object, **_: object) -> Reply:
        """Change something."""
        return self._request("POST", url, params, json)

    def put(self, url: str, params: Mapping[str, Any], json: object, **_: object) -> Reply:
        """Change something."""
        return self._request("PUT", url, params, json)

    def delete(self, url: str, params: Mapping[str, Any], **_: object) -> Reply:
        """Take something away."""
        return self._request("DELETE", url, params)

    def _request(
        self, method: str, url: str, params: Mapping[str, Any], body: object = None
    ) -> Reply:
        sent = {
            name: str(value).lower() if isinstance(value, bool) else value
            for name, value in params.items()
            if value is not None and name != "region"  # that one comes from the environment
        }
        return Reply(self._http.request(method, urlsplit(url).path, params=sent, body=body))


def name(part: str) -> str:
    """An id as a part of an address; the library puts it there as it is."""
    return quote(part, safe="")


def found(read: Callable[..., Any], *what: object, **how: object) -> Any:
    """What `read` finds, or None when it is not there."""
    try:
        return read(*what, **how)
    except Refused as refusal:
        if refusal.status != HTTPStatus.NOT_FOUND:
            raise
        return None


@dataclass(frozen=True, slots=True)
class TokenInfo:
    """What the servers tell about a token, without its secret. `type` is management or client."""

    accessor_id: str
    name: str
    type: str
    policies: tuple[str, ...]


class Acl(Calls):
    """Calls about tokens."""

    def self(self) -> TokenInfo | None:
        """The token of this client, or None when the cluster does not know it (yet)."""
        try:
            body = self._nomad.acl.get_self_token()
        except Refused as refusal:
            if refusal.status in TOKEN_UNKNOWN:
                return None
            raise
        return TokenInfo(
            accessor_id=body["AccessorID"],
            name=body["Name"],
            type=body["Type"],
            policies=tuple(body["Policies"] or ()),
        )

    def ensure_policy(self, name: str, rules: str, description: str) -> None:
        """Create a policy, or replace its rules (HCL)."""
        body = {"Name": name, "Rules": rules, "Description": description}
        self._nomad.acl.create_policy(name, body)

    def ensure_token(self, name: str, policies: Sequence[str]) -> str:
        """The secret of the token with this name, made when there is none; Nomad chooses it."""
        acl = self._nomad.acl
        for token in acl.get_tokens():
            if token["Name"] == name and token["Type"] == "client":
                return str(acl.get_token(token["AccessorID"])["SecretID"])
        body = {"Name": name, "Type": "client", "Policies": list(policies)}
        return str(acl.create_token(body)["SecretID"])

    def bootstrap(self, secret: str) -> bool:
        """Make `secret` (a UUID, the token of this client) the first management token.

        True when that was done now, False when it was done before. Raises `Permanent` when the
        cluster was bootstrapped with another secret.
        """
        token = self.self()
        if token is not None and token.type == "management":
            return False
        try:  # python-nomad lets the server choose the secret
            self._http.request("POST", "/v1/acl/bootstrap", body={"BootstrapSecret": secret})
        except Refused as refusal:
            if BOOTSTRAPPED not in refusal.message:
                raise
            raise Permanent(
                f"Nomad at {self._http.addresses[0]} was bootstrapped with another secret",
                cure="Use the secrets of that cluster, or destroy it with bob reset.",
            ) from refusal
        return True
