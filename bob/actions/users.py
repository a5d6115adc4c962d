"""Web console users and their permissions."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.census.vms import Vm, Vms


class Role(enum.StrEnum):
    """A user's role. `wall` can see only the wall display."""

    ADMIN = "admin"
    MEMBER = "member"
    WALL = "wall"


class NotFound(UsageError):
    """The object does not exist, or belongs to another project."""


class Forbidden(UsageError):
    """The user's role does not allow the action."""


@dataclass(frozen=True)
class User:
    """A logged-in user, with a project id and a Keystone token. A login link provides neither."""

    name: str
    role: Role
    project: str = ""
    token: str = field(default="", repr=False)

    @property
    def admin(self) -> bool:
        """Whether the user administers the whole cloud."""
        return self.role is Role.ADMIN

    def sees(self, project: str) -> bool:
        """Return whether the user may view and change a project's resources."""
        return self.admin or (self.role is Role.MEMBER and project == self.project != "")

    def vm(self, vms: Vms, ident: str) -> Vm:
        """Return a VM by id, or raise `NotFound` if it is missing or hidden from the user."""
        if (found := vms.by_id.get(ident)) and self.sees(found.project):
            return found
        raise NotFound("there is no such VM", cure="It may have been deleted.")
