"""Base types of actions: validated inputs that plan the same work as a CLI command."""

from __future__ import annotations

import shlex
from abc import abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Annotated, Any, ClassVar

from pydantic import BaseModel, ConfigDict, Field

from bob.actions.users import Role, User
from bob.census.projects import Project
from bob.census.vms import Vms
from bob.clients.consul import Consul
from bob.operations.record import Request
from bob.state.view import ClusterView

Text = Annotated[str, Field(max_length=255)]
Key = Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$")]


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


@dataclass(frozen=True)
class Plan:
    """What an action will do.

    `project` and `vm` determine which other users can see it. `first` runs before `work`, and may
    raise to prevent it.
    """

    title: str
    command: str
    work: Request | Call | None = None
    first: Callable[[], object] = lambda: None
    undo: Callable[[], object] = lambda: None
    warning: str = ""
    project: str = ""
    vm: str = ""


class Action(BaseModel):
    """The base of all actions. Fields with a title appear in the form; others name the target."""

    model_config = ConfigDict(frozen=True, extra="forbid")

    label: ClassVar[str]
    roles: ClassVar[tuple[Role, ...]] = (Role.ADMIN,)
    destructive: ClassVar[bool] = False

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
