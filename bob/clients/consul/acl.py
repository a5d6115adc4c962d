"""Idempotent management of Consul tokens, policies, roles, auth methods and binding rules.

Each `ensure_…` method writes only if the current state differs, and returns whether it wrote.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any

from bob.clients.consul.dialect import ACL_NOT_FOUND
from bob.clients.consul.library import Calls
from bob.clients.http import Refused
from bob.errors import Permanent

__all__ = ["Acl", "AuthMethod", "BindingRule", "Policy", "Role", "Token", "TokenInfo"]

NOT_KNOWN = frozenset({HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN})
TOKEN_ABSENT = "token does not exist"  # noqa: S105  how Consul says it, with status 403


class Acl(Calls):
    """The ACL endpoints. All except `self` need `acl:read` and `acl:write`."""

    def self(self) -> TokenInfo | None:
        """Return this client's token, or None if the cluster does not know it (yet).

        For the management token, None means that ACLs are not bootstrapped.
        """
        try:
            body = self._consul.acl.token.read_self()
        except Refused as refusal:
            if refusal.status in NOT_KNOWN:
                return None
            raise
        return _token_info(body)

    def accessors(self) -> frozenset[str]:
        """Return the accessor ids of all tokens."""
        return frozenset(token["AccessorID"] for token in self._consul.acl.token.list())

    def has_auth_method(self, name: str) -> bool:
        return self._found(self._consul.acl.auth_method.read, name) is not None

    def ensure_policy(self, policy: Policy) -> bool:
        """Create or update a policy, identified by name."""
        # py-consul JSON-encodes the rules, which breaks HCL, and cannot look up a policy by name.
        wanted = {
            "Name": policy.name,
            "Rules": policy.rules,
            "Description": policy.description,
        }
        path = "/v1/acl/policy"
        return _ensure(
            self._found(self._policy, policy.name),
            wanted,
            lambda: self._http.request("PUT", path, body=wanted),
            lambda id_: self._http.request("PUT", f"{path}/{id_}", body={**wanted, "ID": id_}),
        )

    def ensure_role(self, role: Role) -> bool:
        """Create or update a role, identified by name."""
        wanted = {
            "Name": role.name,
            "Policies": _links(role.policies),
            "Description": role.description,
        }
        roles = self._consul.acl.role
        content = {"description": role.description, "policies_name": role.policies}
        return _ensure(
            self._found(roles.read_by_name, role.name),
            wanted,
            lambda: roles.create(role.name, **content),
            lambda id_: roles.update(id_, role.name, **content),
        )

    def ensure_token(self, token: Token) -> bool:
        """Create or update a token, identified by accessor id.

        Raises `Permanent` if the token exists with a different secret, since secrets are immutable.
        """
        wanted: dict[str, Any] = {
            "AccessorID": token.accessor_id,
            "Description": token.description,
            "Policies": _links(token.policies),
            "Roles": _links(token.roles),
        }
        if token.secret_id:
            wanted["SecretID"] = token.secret_id
        tokens = self._consul.acl.token
        content = {
            "accessor_id": token.accessor_id,
            "secret_id": token.secret_id,
            "description": token.description,
            "policies_name": token.policies,
            "roles_name": token.roles,
        }
        found = self._found(tokens.read, token.accessor_id)
        if found is None:
            tokens.create(**content)
            return True
        if token.secret_id and found["SecretID"] != token.secret_id:
            raise Permanent(
                f"Consul token {token.accessor_id} exists with another secret",
                cure="The stored secrets belong to another cluster, or this token was replaced.",
            )
        if _same(found, wanted):
            return False
        tokens.update(**content)
        return True

    def ensure_auth_method(self, method: AuthMethod) -> bool:
        """Create or update an auth method, identified by name. Its type is immutable."""
        wanted = {
            "Name": method.name,
            "Type": method.type,
            "Config": dict(method.config),
            "Description": method.description,
        }
        methods = self._consul.acl.auth_method
        content = {"description": method.description, "config": dict(method.config)}
        return _ensure(
            self._found(methods.read, method.name),
            wanted,
            lambda: methods.create(method.name, method.type, **content),
            lambda _: methods.update(method.name, method.type, **content),
        )

    def ensure_binding_rule(self, rule: BindingRule) -> bool:
        """Create or update a binding rule, identified by auth method, bind type and bind name."""
        wanted = {
            "AuthMethod": rule.auth_method,
            "BindType": rule.bind_type,
            "BindName": rule.bind_name,
            "Selector": rule.selector,
            "Description": rule.description,
        }
        identity = ("AuthMethod", "BindType", "BindName")
        rules = self._consul.acl.binding_rule
        known = rules.list(rule.auth_method)
        same = (r for r in known if all(r[key] == wanted[key] for key in identity))
        content = {"description": rule.description, "selector": rule.selector}
        named = (rule.auth_method, rule.bind_type, rule.bind_name)
        return _ensure(
            next(same, None),
            wanted,
            lambda: rules.create(*named, **content),
            lambda id_: rules.update(id_, *named, **content),
        )

    def delete_token(self, accessor_id: str) -> None:
        """Delete a token, if it exists."""
        if self._found(self._consul.acl.token.read, accessor_id) is not None:
            self._consul.acl.token.delete(accessor_id)

    def delete_policy(self, name: str) -> None:
        """Delete a policy, if it exists."""
        if found := self._found(self._policy, name):
            self._consul.acl.policy.delete(found["ID"])

    def _policy(self, name: str) -> Any:
        return self._http.request("GET", f"/v1/acl/policy/name/{name}").json()

    def _found(self, read: Callable[[str], Any], name: str) -> Mapping[str, Any] | None:
        """Return `read(name)`, or None if the object does not exist."""
        try:
            found: Mapping[str, Any] = read(name)
        except Refused as refusal:
            if refusal.status == HTTPStatus.NOT_FOUND or TOKEN_ABSENT in refusal.message:
                return None
            if ACL_NOT_FOUND in refusal.message and self.self() is not None:
                return None
            raise
        return found


def _ensure(
    found: Mapping[str, Any] | None,
    wanted: Mapping[str, Any],
    create: Callable[[], object],
    update: Callable[[str], object],
) -> bool:
    """Create or update an ACL object as needed; return whether anything was written."""
    if found is None:
        create()
    elif _same(found, wanted):
        return False
    else:
        update(found.get("ID", ""))
    return True


def _links(names: tuple[str, ...]) -> list[dict[str, str]]:
    return [{"Name": name} for name in names]


def _names(links: object) -> tuple[str, ...]:
    return tuple(sorted(link["Name"] for link in links)) if isinstance(links, list) else ()


def _same(found: Mapping[str, Any], wanted: Mapping[str, Any]) -> bool:
    """Return whether `found` matches every wanted field. Links are compared by name."""
    for key, value in wanted.items():
        if key in ("Policies", "Roles"):
            if _names(found.get(key)) != _names(value):
                return False
        elif (found.get(key) or None) != (value or None):
            return False
    return True


def _token_info(body: Mapping[str, Any]) -> TokenInfo:
    return TokenInfo(
        accessor_id=body["AccessorID"],
        description=body["Description"],
        policies=_names(body.get("Policies")),
        roles=_names(body.get("Roles")),
        local=body["Local"],
    )


@dataclass(frozen=True, slots=True)
class Policy:
    """A named set of rules (HCL)."""

    name: str
    rules: str
    description: str = ""


@dataclass(frozen=True, slots=True)
class Token:
    """A token with a secret chosen by Bob. `secret_id` may be empty for an existing token."""

    accessor_id: str
    secret_id: str = field(repr=False)
    description: str
    policies: tuple[str, ...] = ()
    roles: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class TokenInfo:
    """A token's metadata, without its secret."""

    accessor_id: str
    description: str
    policies: tuple[str, ...]
    roles: tuple[str, ...]
    local: bool


@dataclass(frozen=True, slots=True)
class Role:
    """A named set of policies."""

    name: str
    policies: tuple[str, ...]
    description: str = ""


@dataclass(frozen=True, slots=True)
class AuthMethod:
    """A Consul auth method. `config` is in API format, such as {"JWKSURL": …}."""

    name: str
    type: str
    config: Mapping[str, Any]
    description: str = ""


@dataclass(frozen=True, slots=True)
class BindingRule:
    """A rule that grants privileges on login; unique per auth method, bind type and bind name."""

    auth_method: str
    bind_type: str
    bind_name: str
    selector: str
    description: str = ""
