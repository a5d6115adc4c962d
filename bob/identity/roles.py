"""Bob's roles, and the Keystone roles behind them."""

from __future__ import annotations

import enum
from collections.abc import Collection


class Role(enum.StrEnum):
    """A user's role, the most powerful first. `wall` can see only the wall display."""

    ADMIN = "admin"
    DEPARTMENT_ADMIN = "department-admin"
    PROJECT_ADMIN = "project-admin"
    MEMBER = "member"
    OPERATOR = "vm-operator"
    AUDITOR = "auditor"
    WALL = "wall"


MANAGERS = Role.ADMIN, Role.DEPARTMENT_ADMIN, Role.PROJECT_ADMIN
MEMBERS = *MANAGERS, Role.MEMBER
OPERATORS = *MEMBERS, Role.OPERATOR
PEOPLE = *OPERATORS, Role.AUDITOR
OF_PROJECTS = Role.PROJECT_ADMIN, Role.MEMBER, Role.OPERATOR
IN_KEYSTONE = {
    Role.ADMIN: "admin",
    Role.DEPARTMENT_ADMIN: "department_admin",
    Role.PROJECT_ADMIN: "manager",
    Role.MEMBER: "member",
    Role.OPERATOR: "vm_operator",
    Role.AUDITOR: "auditor",
}
IMPLIED = (
    ("admin", "auditor"),
    ("auditor", "reader"),
    ("department_admin", "manager"),
    ("manager", "member"),
    ("member", "vm_operator"),
    ("vm_operator", "reader"),
)


def highest(names: Collection[str]) -> Role | None:
    """Return the most powerful of Bob's roles among these Keystone roles."""
    return next((role for role, name in IN_KEYSTONE.items() if name in names), None)


def at_least(role: Role, other: Role) -> bool:
    """Return whether `role` may do everything in a project that `other` may."""
    return role in OPERATORS and other in OPERATORS[OPERATORS.index(role) :]
