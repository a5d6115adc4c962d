"""Who is logged in, and what that user may see."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from bob.errors import UsageError

if TYPE_CHECKING:
    from bob.census.vms import Vm, Vms


class Role(enum.StrEnum):
    """`wall` sees the wall display and nothing else."""

    ADMIN = "admin"
    MEMBER = "member"
    WALL = "wall"


class NotFound(UsageError):
    """Also for what belongs to another project."""


class Forbidden(UsageError):
    """The role does not allow it."""


@dataclass(frozen=True)
class User:
    """`project` is an id, and `token` is Keystone's; a login link has neither."""

    name: str
    role: Role
    project: str = ""
    token: str = field(default="", repr=False)

    @property
    def admin(self) -> bool:
        """Of the whole cloud."""
        return self.role is Role.ADMIN

    def sees(self, project: str) -> bool:
        """Whether it may see and change what a project has."""
        return self.admin or (self.role is Role.MEMBER and project == self.project != "")

    def vm(self, vms: Vms, ident: str) -> Vm:
        """Raises `NotFound`."""
        if (found := vms.by_id.get(ident)) and self.sees(found.project):
            return found
        raise NotFound("there is no such VM", cure="It may have been deleted.")
