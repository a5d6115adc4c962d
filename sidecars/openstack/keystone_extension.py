"""The admin-only calls below /v3/bob, which `bob.identity.extension` makes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import Any

from sidecars.openstack import keystone_ldap
from sidecars.openstack.keystone_logins import APPROVED_AUDIT_ID

Json = dict[str, Any]
PREFIX = "/v3/bob/"
LONGEST_SECONDS = 7800  # Keystone's job keeps revocations for this long


def issue(apis: Any, given: Json) -> Json:
    """Issue a token for a `user` in a `project`, with the roles of their API token `credential`."""
    credential = given["credential"] or None
    token = apis.token_provider_api.issue_token(
        given["user"],
        ["application_credential" if credential else "token"],
        expires_at=datetime.now(UTC) + timedelta(seconds=min(given["seconds"], LONGEST_SECONDS)),
        project_id=given["project"],
        app_cred_id=credential,
        parent_audit_id=APPROVED_AUDIT_ID if given["approved"] else None,
    )
    return {"token": token.id}


def renew(apis: Any, given: Json) -> Json:
    """Issue a valid `token` again with a full lifetime. A token exchange keeps the expiry."""
    old = apis.token_provider_api.validate_token(given["token"])
    token = apis.token_provider_api.issue_token(
        old.user_id,
        old.methods,
        project_id=old.project_id,
        app_cred_id=old.application_credential_id,
    )
    return {"token": token.id}


def revoke(apis: Any, given: Json) -> Json:
    """Revoke all tokens of a `user`, as Keystone does when it disables a local one."""
    apis.revoke_api.revoke_by_user(given["user"])
    return {}


def search(apis: Any, given: Json) -> Json:
    """Search a directory with new `options`, or one `server` with those of its `domain`."""
    if not (options := given.get("options")):
        options = apis.domain_config_api.get_config_with_sensitive_info(given["domain"]).get("ldap")
        if not options or given["server"] >= len(urls := options["url"].split(",")):
            return {"stage": "connection", "error": "bob directory add or rm was interrupted"}
        options = options | {"url": urls[given["server"]]}
    return keystone_ldap.search(options, given["base"], given["query"], given["attributes"])


def names(apis: Any, given: Json) -> Json:
    """List the users and groups of a `domain` that Keystone has seen, without its directory."""
    found = apis.id_mapping_api.get_domain_mapping_list(given["domain"])
    try:
        return {"names": [(each.public_id, each.entity_type, each.local_id) for each in found]}
    finally:
        found.session.close()


def forget(apis: Any, given: Json) -> Json:
    """Delete the roles and credentials of a `domain`'s users and groups, without its directory."""
    from keystone import exception

    for ident, kind, _ in names(apis, given)["names"]:
        assignments = apis.assignment_api.driver
        getattr(assignments, f"delete_{kind}_assignments")(ident)
        for each in assignments.list_system_grants(ident, None, None):
            assignments.delete_system_grant(each["role_id"], ident, each["target_id"], False)
        apis.credential_api.driver.delete_credentials_for_user(ident)
        apis.application_credential_api.driver.delete_application_credentials_for_user(ident)
        with suppress(exception.UserNotFound):
            apis.shadow_users_api.delete_user(ident)
    apis.id_mapping_api.purge_mappings({"domain_id": given["domain"]})
    return {}


CALLS: Mapping[str, Callable[[Any, Json], Json]] = {
    PREFIX + each.__name__: each for each in (issue, renew, revoke, search, names, forget)
}


def call(path: str, given: Json) -> Json:
    """Run a call. If Keystone refuses it, return why as `refused`."""
    from keystone import exception
    from keystone.common.provider_api import ProviderAPIs

    try:
        return CALLS[path](ProviderAPIs, given)
    except exception.UnexpectedError:
        return {"unavailable": True}
    except exception.Error as error:
        return {"refused": str(error)}
