"""Web console users and their permissions."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from bob.errors import UsageError
from bob.identity.roles import OPERATORS
from bob.identity.roles import Role as Role

if TYPE_CHECKING:
    from bob.census.vms import Vm, Vms


class NotFound(UsageError):
    """The object does not exist, or belongs to another project."""


class Forbidden(UsageError):
    """The user's role does not allow the action."""


@dataclass(frozen=True)
class User:
    """A logged-in user, with their highest role in a project. A login link gives only a role.

    `project`, `department` and the API token `credential` are ids. `projects` are the others in
    which a department admin has that role. An `auditor` may have another role besides.
    """

    name: str
    role: Role
    project: str = ""
    token: str = field(default="", repr=False)
    id: str = ""
    department: str = ""
    auditor: bool = False
    credential: str = ""
    projects: frozenset[str] = frozenset()

    @property
    def admin(self) -> bool:
        """Whether the user administers the whole cloud."""
        return self.role is Role.ADMIN

    @property
    def reads_all(self) -> bool:
        """Whether the user may view the whole cloud."""
        return self.admin or self.auditor

    @property
    def acting(self) -> User:
        """The user without an auditor's view, for changes and for reading secrets."""
        return replace(self, auditor=False)

    def has(self, roles: Collection[Role]) -> bool:
        """Return whether the user has one of these roles."""
        return self.role in roles or (self.auditor and Role.AUDITOR in roles)

    def works_in(self, project: str) -> bool:
        """Return whether the user's role applies to a project."""
        own = project == self.project != "" or project in self.projects
        return self.admin or (self.role in OPERATORS and own)

    def sees(self, project: str) -> bool:
        """Return whether the user may view a project's resources."""
        return self.auditor or self.works_in(project)

    def vm(self, vms: Vms, ident: str) -> Vm:
        """Return a VM by id, or raise `NotFound` if it is missing or hidden from the user."""
        if (found := vms.by_id.get(ident)) and self.sees(found.project):
            return found
        raise NotFound("there is no such VM", cure="It may have been deleted.")
