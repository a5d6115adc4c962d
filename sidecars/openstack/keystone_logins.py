"""Enforces TOTP and disabled accounts alike for local and directory users.

Keystone stores both in a user's row, which directory users lack. So they are roles on the system
scope here, which only an admin can assign, also to a group.
"""

from __future__ import annotations

from collections.abc import Collection, MutableMapping
from dataclasses import dataclass
from typing import Any

DISABLED, NEEDS_TOTP, APPROVED = "bob_disabled", "bob_totp", "bob_approved"
APPROVED_AUDIT_ID = "BobApprovedRequest000A"  # a user cannot choose a token's audit ids
PASSWORD, TOTP = "password", "totp"
SHORTEST_PASSWORD = 12


@dataclass(frozen=True)
class Account:
    """The restrictions on a user's logins."""

    disabled: bool = False
    needs_totp: bool = False

    def lacks_totp(self, methods: Collection[str]) -> bool:
        """Return whether a login needs a second factor. API tokens never do."""
        return self.needs_totp and PASSWORD in methods and TOTP not in methods


def _read(ident: str) -> Account:
    from keystone.common.provider_api import ProviderAPIs
    from keystone.models.token_model import TokenModel

    user = ProviderAPIs.identity_api.get_user(ident)
    if (user["name"], user["domain_id"]) == ("admin", "default"):  # the robot and compute HA
        return Account()
    system = TokenModel()
    system.user_id, system.system = ident, "all"
    flags = {each["name"] for each in system.roles}
    enrolled = ProviderAPIs.credential_api.driver.list_credentials_for_user(ident, type=TOTP)
    everyone = (
        f"{NEEDS_TOTP}:of=everyone" in ProviderAPIs.resource_api.get_domain("default")["tags"]
    )
    return Account(
        DISABLED in flags or not user.get("enabled", True),
        bool(enrolled or NEEDS_TOTP in flags or (everyone and _is_person(ProviderAPIs, user))),
    )


def _is_person(apis: Any, user: dict[str, Any]) -> bool:
    """Return whether a user is neither a service nor in a service's domain, like Heat's."""
    if user["domain_id"] != "default":
        return bool(apis.domain_config_api.get_config_with_sensitive_info(user["domain_id"]))
    granted = apis.assignment_api.list_role_assignments(user_id=user["id"])
    return all(apis.role_api.get_role(each["role_id"])["name"] != "service" for each in granted)


def install(cache: MutableMapping[str, Any]) -> None:
    """Patch Keystone. Call this after loading it; `cache` is emptied after every change."""
    from keystone import exception
    from keystone.auth.core import UserMFARulesValidator
    from keystone.credential.backends.sql import Credential
    from keystone.identity.core import Manager
    from keystone.models.receipt_model import ReceiptModel
    from keystone.models.token_model import TokenModel

    suffices, mint = UserMFARulesValidator.check_auth_methods_against_rules, TokenModel.mint
    roles, required = TokenModel.roles.fget, ReceiptModel.required_methods.fget
    change_password, credentials = Manager.change_password, Credential.list_credentials_for_user

    def account(user: str) -> Any:
        if (key := f"account {user}") not in cache:
            cache[key] = _read(user)
        return cache[key]

    def checked(user: str, methods: Collection[str]) -> bool:
        if account(user).disabled or (TOTP in methods and PASSWORD not in methods):
            raise exception.Unauthorized
        return not account(user).lacks_totp(methods) and bool(suffices(user, methods))

    def minted(token: Any, *given: object) -> None:
        """Check a token when it is issued, and whenever it is validated without the cache."""
        mint(token, *given)
        users = token.user_id, *([token.trustor["id"]] if token.trust_scoped else [])
        if any(account(e).disabled for e in users) or account(users[0]).lacks_totp(token.methods):
            raise exception.Unauthorized

    def with_approval(token: Any) -> Any:
        found = roles(token)
        approved = found and token.parent_audit_id == APPROVED_AUDIT_ID
        return [*found, {"id": APPROVED, "name": APPROVED}] if approved else found

    def changed(
        manager: Any, user_id: str, original_password: str, new_password: str, **more: Any
    ) -> None:
        if len(new_password or "") < SHORTEST_PASSWORD:
            detail = f"It needs {SHORTEST_PASSWORD} or more characters"
            raise exception.PasswordRequirementsValidationError(detail=detail)
        change_password(manager, user_id, original_password, new_password, **more)

    def exactly(driver: Any, user_id: str, type: str | None = None) -> list[Any]:
        """List credentials by exact type. The policy is case-sensitive, and the database is not."""
        return [e for e in credentials(driver, user_id, type) if not type or e["type"] == type]

    Credential.list_credentials_for_user = exactly
    UserMFARulesValidator.check_auth_methods_against_rules = staticmethod(checked)
    TokenModel.mint, TokenModel.roles = minted, property(with_approval)
    ReceiptModel.required_methods = property(lambda it: required(it) or [[PASSWORD, TOTP]])
    Manager.change_password = changed
