"""python-nomad's endpoint classes on top of Bob's HTTP transport, and the ACL endpoints.

The library supplies the API calls. The transport supplies failover, timeouts, TLS, the token on
every request, and errors that say whether a write may have been applied.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any
from urllib.parse import quote, urlsplit

from bob.clients.http import Answer, Http, Refused
from bob.errors import Permanent

ADDRESS = "http://agent"  # placeholder for the library; `Http` has the real addresses
BOOTSTRAPPED = "ACL bootstrap already done"
TOKEN_UNKNOWN = frozenset({HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND})


class Calls:
    """Base class for a group of Nomad endpoints. Imports python-nomad on first use."""

    def __init__(self, http: Http) -> None:
        self._http = http

    @property
    def _nomad(self) -> Any:
        """The python-nomad client, ignoring Nomad's environment variables."""
        if self._http.library is None:
            import nomad

            self._http.library = nomad.Nomad(
                address=ADDRESS, namespace="default", session=Session(self._http)
            )
        return self._http.library


class Reply:
    """A response adapter for python-nomad. Always `ok`, since `Http` raises on errors."""

    ok = True

    def __init__(self, answer: Answer) -> None:
        self.json = answer.json
        self.status_code = answer.status
        self._body = answer.body

    @property
    def text(self) -> str:
        """The body, decoded leniently because a log may start in the middle of a character."""
        return self._body.decode(errors="replace")


class Session:
    """A replacement for the `requests` session that python-nomad uses."""

    def __init__(self, http: Http) -> None:
        self._http = http

    def get(self, url: str, params: Mapping[str, Any], **_: object) -> Reply:
        return self._request("GET", url, params)

    def post(self, url: str, params: Mapping[str, Any], json: object, **_: object) -> Reply:
        return self._request("POST", url, params, json)

    def put(self, url: str, params: Mapping[str, Any], json: object, **_: object) -> Reply:
        return self._request("PUT", url, params, json)

    def delete(self, url: str, params: Mapping[str, Any], **_: object) -> Reply:
        return self._request("DELETE", url, params)

    def _request(
        self, method: str, url: str, params: Mapping[str, Any], body: object = None
    ) -> Reply:
        sent = {
            name: str(value).lower() if isinstance(value, bool) else value
            for name, value in params.items()
            if value is not None and name != "region"  # the library takes it from the environment
        }
        return Reply(self._http.request(method, urlsplit(url).path, params=sent, body=body))


def name(part: str) -> str:
    """Escape an id for use in a URL path, which python-nomad does not do."""
    return quote(part, safe="")


def found(read: Callable[..., Any], *what: object, **how: object) -> Any:
    """Call `read` and return its result, or None on a 404."""
    try:
        return read(*what, **how)
    except Refused as refusal:
        if refusal.status != HTTPStatus.NOT_FOUND:
            raise
        return None


@dataclass(frozen=True, slots=True)
class TokenInfo:
    """A token's metadata, without its secret. `type` is management or client."""

    accessor_id: str
    name: str
    type: str
    policies: tuple[str, ...]


class Acl(Calls):
    """The ACL token and policy endpoints."""

    def self(self) -> TokenInfo | None:
        """Return this client's token, or None if the cluster does not know it (yet)."""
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
        """Return the Nomad-generated secret of the named token, creating the token if needed."""
        acl = self._nomad.acl
        for token in acl.get_tokens():
            if token["Name"] == name and token["Type"] == "client":
                return str(acl.get_token(token["AccessorID"])["SecretID"])
        body = {"Name": name, "Type": "client", "Policies": list(policies)}
        return str(acl.create_token(body)["SecretID"])

    def bootstrap(self, secret: str) -> bool:
        """Bootstrap ACLs with `secret` (a UUID, this client's token) as the management token.

        Returns False if that was already done. Raises `Permanent` if the cluster was bootstrapped
        with a different secret.
        """
        token = self.self()
        if token is not None and token.type == "management":
            return False
        try:  # python-nomad cannot pass a bootstrap secret
            self._http.request("POST", "/v1/acl/bootstrap", body={"BootstrapSecret": secret})
        except Refused as refusal:
            if BOOTSTRAPPED not in refusal.message:
                raise
            raise Permanent(
                f"Nomad at {self._http.addresses[0]} was bootstrapped with another secret",
                cure="Use the secrets of that cluster, or destroy it with bob reset.",
            ) from refusal
        return True
