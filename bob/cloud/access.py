"""Inspects the roles and service catalog of an OpenStack login."""

from __future__ import annotations

from typing import Any

from bob.cloud.defaults import Cloud
from bob.errors import UsageError

NOVA_VERSION = "2.87"  # the last microversion that reports the hosts' CPUs
VOLUMES, KEYS = "volumev3", "key-manager"
CURES = {
    VOLUMES: ("volumes", "With Ceph, the operator adds them by: bob deploy cloud"),
    KEYS: ("Barbican, for its key", "The operator adds it by: bob deploy barbican"),
}


def token(cloud: Cloud) -> Any:
    """Return Keystone's description of the current token."""
    return cloud.session.auth.get_access(cloud.session)


def is_admin(cloud: Cloud) -> bool:
    """Return whether the login has the admin role, which is cloud-wide in any project."""
    return "admin" in token(cloud).role_names


def has(cloud: Cloud, service: str) -> bool:
    """Return whether the catalog has a service of this type."""
    return any(each["type"] == service for each in token(cloud).service_catalog.catalog)


def require(cloud: Cloud, service: str, what: str) -> None:
    """Raise `UsageError` if the cloud lacks a service that `what` needs."""
    if not has(cloud, service):
        raise UsageError(f"{what} needs {CURES[service][0]}", cure=CURES[service][1])
