"""Finds projects and users by name. A department is a Keystone domain."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from bob.cloud.defaults import Cloud
from bob.errors import UsageError
from bob.services.catalogue import own_catalogue

DEFAULT = "default"
RESERVED, ENVIRONMENTS = ("admin", "service"), "env-"
NAME = re.compile(r"\w([\w .@+-]{0,62}\w)?")


def check(kind: str, name: str, *, reserved: bool = False) -> None:
    """Raise `UsageError` if a name is invalid or `reserved`."""
    if not NAME.fullmatch(name):
        raise UsageError(
            f"{name!r} is not a valid {kind} name",
            cure="Use up to 64 letters and digits, with spaces and . @ + _ - between them.",
        )
    if reserved:
        raise UsageError(f"the {kind} name {name} is reserved for the cloud", cure="Use another.")


def check_project(name: str) -> None:
    """Raise `UsageError` if a project name is invalid or reserved."""
    reserved = name.lower() in RESERVED or name.lower().startswith(ENVIRONMENTS)
    check("project", name, reserved=reserved)


def is_service(name: str) -> bool:
    """Return whether this is a service's Keystone user name.

    Undeployed services count too, since deploying one would take over the account.
    """
    catalogue = own_catalogue()
    parameters = (
        p for each in catalogue.names() for p in catalogue.service(each).parameters.values()
    )
    return any(name.lower() == each.shared_with.get("keystone") for each in parameters)


def check_user(name: str) -> None:
    """Raise `UsageError` if a user name is invalid or reserved."""
    if "/" in name:
        cure = "For a directory's user, see: bob role, bob user disable"
        raise UsageError(f"{name!r} is not a valid user name", cure=cure)
    check("user", name, reserved=name.lower() == "admin" or is_service(name))


def departments(cloud: Cloud) -> dict[str, str]:
    """Return the department names by id, with "" for the default domain."""
    return {each.id: "" if each.id == DEFAULT else each.name for each in cloud.identity.domains()}


def department_id(cloud: Cloud, name: str) -> str:
    """Return a department's id, or "" if it does not exist. Ignores case, like Keystone."""
    known = departments(cloud).items()
    return next((ident for ident, its in known if name.lower() in (its.lower(), ident)), "")


def lookup(cloud: Cloud, known: Iterable[Any], name: str, department: str) -> Any:
    """Find a project or user in `known`, or return None. Raises `UsageError` if ambiguous."""
    found = [each for each in known if each.name.lower() == name.lower()]
    if department:
        domain = department_id(cloud, department)
        found = [each for each in found if each.domain_id == domain]
    if len(found) > 1:
        names = departments(cloud)
        choices = ", ".join(names[each.domain_id] or DEFAULT for each in found)
        raise UsageError(f"{name} exists more than once", cure=f"Add --department: {choices}")
    return found[0] if found else None


def find(cloud: Cloud, kind: str, name: str, department: str) -> Any:
    """Find a "project" or "user", as given by `kind`, or raise `UsageError`."""
    if found := lookup(cloud, getattr(cloud.identity, f"{kind}s")(), name, department):
        return found
    raise UsageError(f"there is no {kind} {name!r}", cure=f"See: bob {kind} ls")
