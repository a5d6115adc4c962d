"""Base types of actions: validated inputs that plan the same work as a CLI command."""

from __future__ import annotations

import shlex
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any, ClassVar

from pydantic import AfterValidator, BaseModel, ConfigDict, Field

from bob.actions.users import NotFound, Role, User
from bob.approvals.rules import RequestKind
from bob.census.projects import Project
from bob.census.vms import Vms
from bob.clients.consul import Consul
from bob.clients.openstack import Client
from bob.errors import UsageError
from bob.identity.accounts import DEFAULT, is_storable
from bob.operations.record import Request
from bob.state.view import ClusterView

Text = Annotated[str, Field(max_length=255)]
Key = Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$")]


def _storable(text: str) -> str:
    if not is_storable(text):
        raise ValueError("OpenStack cannot store control characters and emoji")
    return text


Line = Annotated[Text, AfterValidator(_storable)]


def _no_cloud() -> Client:
    raise UsageError("the cluster has no cloud", cure="Deploy one: bob deploy cloud")


@dataclass(frozen=True)
class Scene:
    """The context for planning an action. Callables raise `BobError` if their source is down."""

    user: User
    consul: Consul
    view: Callable[[], ClusterView]
    vms: Callable[[], Vms]
    projects: Callable[[], Mapping[str, Project]]
    node: str = ""
    """The server whose web console received the request."""
    api: Callable[[], Client] = _no_cloud
    """OpenStack, as admin."""

    def project(self, wanted: str, department: str = "") -> Project:
        """Find one of the user's projects by id, name or DEPARTMENT/NAME. Raises `UsageError`."""
        found = [
            each
            for each in self.projects().values()
            if self.user.sees(each.id)
            and department.lower() in ("", each.department.lower(), each.department_id)
            and wanted.lower()
            in (each.id, each.name.lower(), f"{each.department or DEFAULT}/{each.name}".lower())
        ]
        found = [each for each in found if each.full_name.lower() == wanted.lower()] or found
        if len(found) > 1:
            choices = ", ".join(f"{each.department or DEFAULT}/{each.name}" for each in found)
            raise UsageError(f"{wanted} exists more than once", cure=f"Write one of: {choices}")
        if not found:
            raise NotFound("there is no such project", cure="See: bob project ls")
        return found[0]


@dataclass(frozen=True)
class Call:
    """A call to `bob.actions.worker`. A new leader resumes it only if it is `repeatable`."""

    kind: str
    target: str
    scope: str
    function: str
    arguments: Mapping[str, Any]
    repeatable: bool = True
    grants: str = ""
    """The id of the quota request to reopen if the call fails."""
    as_admin: bool = False
    more_scopes: tuple[str, ...] = ()


@dataclass(frozen=True)
class Outcome:
    """What `Plan.first` may return: lines for the task's log, and secrets that are shown once."""

    log: Sequence[str] = ()
    secrets: Mapping[str, str] = field(default_factory=dict, repr=False)


@dataclass(frozen=True)
class Plan:
    """What an action will do.

    `project` and `vm` determine which other users can see it. `first` runs before `work`, and may
    raise to prevent it. The approval rules of `needs` apply, and else `approvers`. If it `spends`,
    it is refused once the project's budget is used up.
    """

    title: str
    command: str
    work: Request | Call | None = None
    first: Callable[[], object] = lambda: None
    undo: Callable[[], object] = lambda: None
    warning: str = ""
    project: str = ""
    vm: str = ""
    needs: tuple[RequestKind, ...] = ()
    approvers: tuple[Role, ...] = ()
    spends: bool = False


class Action(BaseModel):
    """The base of all actions. Fields with a title appear in the form; others name the target."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    label: ClassVar[str]
    roles: ClassVar[tuple[Role, ...]] = (Role.ADMIN,)
    destructive: ClassVar[bool] = False

    @classmethod
    def defaults(cls) -> dict[str, str]:
        """Return generated values for the form, such as a new key."""
        return {}

    @abstractmethod
    def plan(self, scene: Scene) -> Plan:
        """Plan the action without side effects. Raises `UsageError`."""


def command(*words: str, **options: object) -> str:
    """Build a shell-quoted `bob` command line, omitting empty words and unset options."""
    line = ["bob", *filter(None, words)]
    for name, value in options.items():
        if value is not False and value not in (None, ""):
            line += [f"--{name.strip('_').replace('_', '-')}", *[str(value)] * (value is not True)]
    return shlex.join(line)
